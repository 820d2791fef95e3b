// The phases of agents that register services and follow them. ../own_agents.py plays the same ones.

package main

import (
	"fmt"
	"math/rand"
	"strconv"
	"sync/atomic"
	"time"
)

// A change writes its time into the output of a check. A watcher keeps the newest such stamp of its service.
type watcher struct {
	service int
	ready   atomic.Bool
	seen    atomic.Int64
}

func (w *watcher) saw(output string) {
	if stamp := must(strconv.ParseInt(output, 10, 64)); stamp > w.seen.Load() {
		w.seen.Store(stamp)
		countDelay(time.Since(time.Unix(0, stamp)))
	}
}

// Instances are numbered through all agents, and belong to the services in turn. All agents follow service 0.
type fleet struct {
	agents   []*agent
	watchers []*watcher
	newest   []atomic.Int64 // the stamp of each service
}

func serviceName(service int) string { return fmt.Sprintf("svc-%d", service) }

func newFleet() *fleet {
	f := &fleet{newest: make([]atomic.Int64, max(1, plan.Agents*plan.PerAgent/plan.Instances))}
	for number := range plan.Agents {
		f.agents = append(f.agents, newAgent(number))
	}
	return f
}

func (f *fleet) phases() map[string]func() {
	services, instances := len(f.newest), plan.Agents*plan.PerAgent
	return map[string]func(){
		"register": func() { inParallel(plan.Agents, f.register) },
		"follow":   f.follow,
		"idle":     func() { time.Sleep(seconds(plan.Seconds / 4)) },
		"changes": func() {
			f.changeAll(int(float64(plan.Rate)*plan.Seconds), func(number int) int {
				time.Sleep(seconds(float64(number) / float64(plan.Rate)))
				if number%plan.Rate == 0 {
					return 0
				}
				return rand.Intn(instances)
			})
		},
		"rollout":       func() { f.changeAll(instances/services, func(number int) int { return number * services }) },
		"leader killed": func() { f.changeAll(services, func(number int) int { return number }) },
	}
}

func (f *fleet) register(number int) {
	for slot := range plan.PerAgent {
		f.agents[number].register(serviceName((number*plan.PerAgent+slot)%len(f.newest)), slot, "passing", "0")
	}
}

func (f *fleet) follow() {
	for number, a := range f.agents {
		a.startChores()
		for watch := range plan.Watches {
			w := &watcher{}
			if watch > 0 {
				w.service = (number*7 + watch*13) % len(f.newest)
			}
			f.watchers = append(f.watchers, w)
			if plan.Protocol == "blocking" {
				go a.poll(w)
			} else {
				go a.subscribe(w)
			}
		}
	}
	f.awaitWatchers()
}

// changeAll changes so many instances, and returns when every watcher has the last change of its service.
func (f *fleet) changeAll(count int, choose func(number int) (instance int)) {
	inParallel(count, func(number int) { f.change(choose(number)) })
	f.awaitWatchers()
}

func (f *fleet) change(instance int) {
	a, service := f.agents[instance/plan.PerAgent], instance%len(f.newest)
	a.syncing.Lock()
	defer a.syncing.Unlock()
	stamp, newest := time.Now().UnixNano(), &f.newest[service]
	for old := newest.Load(); old < stamp && !newest.CompareAndSwap(old, stamp); {
		old = newest.Load()
	}
	status := []string{"passing", "critical"}[rand.Intn(2)]
	a.register(serviceName(service), instance%plan.PerAgent, status, strconv.FormatInt(stamp, 10))
}

func (f *fleet) awaitWatchers() {
	for _, w := range f.watchers {
		for !w.ready.Load() || w.seen.Load() < f.newest[w.service].Load() {
			time.Sleep(10 * time.Millisecond)
		}
	}
}
