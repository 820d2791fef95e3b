// Reads a JSON list of address templates, and writes the list of their results on this host: null for an error.
package main

import (
	"encoding/json"
	"log"
	"os"

	"github.com/hashicorp/go-sockaddr/template"
)

func main() {
	var templates []string
	if err := json.NewDecoder(os.Stdin).Decode(&templates); err != nil {
		log.Fatal(err)
	}
	results := make([]*string, len(templates))
	for at, text := range templates {
		if result, err := template.Parse(text); err == nil {
			results[at] = &result
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}
