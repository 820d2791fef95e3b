// Usage: lookup SERVER:PORT TYPE/NAME...
// Prints a line of JSON for each question: the list that Go's own resolver has found, or its error.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
)

func lookup(resolver *net.Resolver, kind, name string) (found []string, err error) {
	ctx := context.Background()
	switch kind {
	case "SRV":
		_, records, err := resolver.LookupSRV(ctx, "", "", name)
		for _, record := range records {
			found = append(found, fmt.Sprintf("%s:%d", strings.TrimSuffix(record.Target, "."), record.Port))
		}
		return found, err
	case "TXT":
		return resolver.LookupTXT(ctx, name)
	}
	addresses, err := resolver.LookupIP(ctx, map[string]string{"A": "ip4", "AAAA": "ip6"}[kind], name)
	for _, address := range addresses {
		found = append(found, address.String())
	}
	return found, err
}

func main() {
	resolver := &net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (net.Conn, error) {
		return net.Dial(network, os.Args[1])
	}}
	output := json.NewEncoder(os.Stdout)
	for _, question := range os.Args[2:] {
		kind, name, _ := strings.Cut(question, "/")
		if found, err := lookup(resolver, kind, name); err != nil {
			output.Encode(err.Error())
		} else {
			output.Encode(found)
		}
	}
}
