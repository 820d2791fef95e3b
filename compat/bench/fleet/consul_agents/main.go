// This program plays Consul's client agents against servers on loopback: their RPC and streaming, or their gossip.
// It is a player as ../player.py describes it: the first line of its input is the plan, every further line names a
// phase, and it answers each with one line of JSON.
package main

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"os"
	"sort"
	"sync"
	"time"
)

// plan is the Plan of ../plan.py.
var plan struct {
	Protocol     string
	Servers      []string
	FirstAddress string `json:"first_address"`
	Agents       int
	PerAgent     int `json:"per_agent"`
	Instances    int
	Watches      int
	Rate         int
	Seconds      float64
	Patience     float64
	Certificates string
	TokenPrefix  string `json:"token_prefix"`
}

// tally is what the current phase has seen.
var tally struct {
	sync.Mutex
	delaysMs  []float64
	errors    int
	lastError string
}

func countError(err error) {
	tally.Lock()
	defer tally.Unlock()
	tally.errors++
	tally.lastError = err.Error()
}

func countDelay(delay time.Duration) {
	tally.Lock()
	defer tally.Unlock()
	tally.delaysMs = append(tally.delaysMs, delay.Seconds()*1000)
}

// report prints the tally and begins a new one.
func report(finished bool) {
	tally.Lock()
	defer tally.Unlock()
	delays := tally.delaysMs
	line := map[string]any{
		"finished": finished, "errors": tally.errors, "last_error": tally.lastError, "delivered": len(delays),
	}
	if sort.Float64s(delays); len(delays) > 0 {
		line["p50_ms"], line["p99_ms"] = delays[len(delays)/2], delays[len(delays)*99/100]
	}
	check(json.NewEncoder(os.Stdout).Encode(line))
	tally.delaysMs, tally.errors, tally.lastError = nil, 0, ""
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func loopback(ip net.IP) net.IP {
	if !ip.IsLoopback() {
		log.Fatalf("%s is not a loopback address", ip)
	}
	return ip
}

func serverIP(number int) net.IP {
	return loopback(net.ParseIP(plan.Servers[number%len(plan.Servers)]))
}

func agentIP(number int) net.IP {
	first := binary.BigEndian.Uint32(net.ParseIP(plan.FirstAddress).To4())
	return loopback(binary.BigEndian.AppendUint32(nil, first+uint32(number)))
}

func nodeName(number int) string { return fmt.Sprintf("host-%05d", number) }

// inParallel does the work for every number below count, and waits for all.
func inParallel(count int, work func(number int)) {
	var group sync.WaitGroup
	group.Add(count)
	for number := range count {
		go func() { work(number); group.Done() }()
	}
	group.Wait()
}

func main() {
	input := bufio.NewScanner(os.Stdin)
	input.Scan()
	check(json.Unmarshal(input.Bytes(), &plan))
	var phases map[string]func()
	if plan.Protocol == "gossip" {
		phases = newGossipPool().phases()
	} else {
		phases = newFleet().phases()
	}
	for input.Scan() {
		phase, done := phases[input.Text()], make(chan struct{})
		go func() { phase(); close(done) }()
		select {
		case <-done:
			report(true)
		case <-time.After(seconds(plan.Patience)):
			report(false)
		}
	}
}
