// Prometheus's own service discovery, without Prometheus: reads its configuration file and prints the targets that it
// finds, one line of JSON for each change.
package main

import (
	"context"
	"encoding/json"
	"os"
	"sort"

	"github.com/go-kit/log"
	"github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/discovery"
	_ "github.com/prometheus/prometheus/discovery/consul"
)

func main() {
	logger := log.NewLogfmtLogger(os.Stderr)
	settings, err := config.LoadFile(os.Args[1], false, false, logger)
	if err != nil {
		logger.Log("err", err)
		os.Exit(1)
	}
	manager := discovery.NewManager(context.Background(), logger)
	wanted := map[string]discovery.Configs{}
	for _, job := range settings.ScrapeConfigs {
		wanted[job.JobName] = job.ServiceDiscoveryConfigs
	}
	go manager.Run()
	manager.ApplyConfig(wanted)
	for groups := range manager.SyncCh() {
		targets := []string{}
		for _, ofJob := range groups {
			for _, group := range ofJob {
				for _, target := range group.Targets {
					targets = append(targets, string(target["__address__"]))
				}
			}
		}
		sort.Strings(targets)
		json.NewEncoder(os.Stdout).Encode(targets)
	}
}
