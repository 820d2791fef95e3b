// The phases of a gossip pool, as far as servers notice them. ../README.md says what is modelled.

package main

import (
	"math"
	"math/rand"
	"sync"
	"time"

	"github.com/hashicorp/consul/agent/structs"
)

const (
	gossipInterval = 200 * time.Millisecond
	joinsPerSecond = 250
	retransmitMult = 4
	accusers       = 3 // the first suspicion and the two confirmations that members pass on
)

type rumor struct {
	message    []byte
	copiesLeft int
}

type gossipPool struct {
	members []*member
	byName  map[string]*member
	reader  *agent // of the catalog
	copies  int    // how often a member hears each message
	mutex   sync.Mutex
	rumors  []rumor
}

func newGossipPool() *gossipPool {
	p := &gossipPool{byName: map[string]*member{}, reader: newAgent(0)}
	p.copies = retransmitMult * int(math.Ceil(math.Log10(float64(plan.Agents+1))))
	for number := range plan.Agents {
		m := newMember(p, number)
		p.members, p.byName[m.name] = append(p.members, m), m
	}
	return p
}

func (p *gossipPool) phases() map[string]func() {
	byGossip, tenth := plan.Agents-max(1, plan.Agents/100), max(1, plan.Agents/10)
	return map[string]func(){
		"join by gossip":   func() { p.joinByGossip(p.members[:byGossip]) },
		"join at a server": func() { p.joinAtServers(p.members[byGossip:]) },
		"push/pull":        func() { inParallel(len(plan.Servers), p.pushPull) },
		"stay":             func() { time.Sleep(seconds(plan.Seconds)) },
		"fail":             func() { p.fail(p.members[plan.Agents-tenth:]) },
	}
}

func (p *gossipPool) living() (members []*member) {
	for _, m := range p.members {
		if m.alive.Load() {
			members = append(members, m)
		}
	}
	return members
}

func (p *gossipPool) anyLiving() *member {
	for {
		if m := p.members[rand.Intn(len(p.members))]; m.alive.Load() {
			return m
		}
	}
}

func (p *gossipPool) joinByGossip(members []*member) {
	pace := time.NewTicker(time.Second / joinsPerSecond)
	defer pace.Stop()
	members[0].alive.Store(true)
	p.start()
	for _, m := range members {
		<-pace.C
		m.alive.Store(true)
		p.spread(m.aliveMessage(), m.joinIntent())
	}
	p.awaitSilence()
	inParallel(len(plan.Servers), p.pushPull) // a busy server drops datagrams, and learns the rest this way
	p.awaitCatalog(members, "passing")
}

func (p *gossipPool) joinAtServers(members []*member) {
	for _, m := range members {
		m.alive.Store(true)
		m.pushPull(m.number, pushPullMessage([]*member{m}, true))
		p.spread(m.aliveMessage(), m.joinIntent())
	}
	p.awaitCatalog(members, "passing")
}

func (p *gossipPool) pushPull(server int) {
	p.anyLiving().pushPull(server, pushPullMessage(p.living(), false))
}

func (p *gossipPool) fail(members []*member) {
	for _, m := range members {
		m.fail()
	}
	for _, m := range members {
		for range accusers {
			p.spread(m.accusation(kindSuspect, p.anyLiving()))
		}
	}
	p.awaitSilence()
	for _, m := range members {
		p.spread(m.accusation(kindDead, p.anyLiving()))
	}
	p.awaitCatalog(members, "critical")
}

// start sends each server what any member of the pool gets: gossip, a probe a second, and now and then a push/pull.
func (p *gossipPool) start() {
	go every(gossipInterval, p.gossip)
	for server := range plan.Servers {
		go every(time.Second, func() {
			p.anyLiving().send(datagram(encode(kindPing, probe{rand.Uint32()})), gossipAddress(server))
		})
		go every(scaled(30*time.Second, 32), func() { p.pushPull(server) })
	}
}

func (p *gossipPool) spread(messages ...[]byte) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, message := range messages {
		p.rumors = append(p.rumors, rumor{message, p.copies})
	}
}

// gossip sends one copy of every rumor to every server.
func (p *gossipPool) gossip() {
	var messages [][]byte
	var kept []rumor
	p.mutex.Lock()
	for _, each := range p.rumors {
		messages = append(messages, each.message)
		if each.copiesLeft--; each.copiesLeft > 0 {
			kept = append(kept, each)
		}
	}
	p.rumors = kept
	p.mutex.Unlock()
	for _, data := range pack(messages) {
		for server := range plan.Servers {
			p.anyLiving().send(data, gossipAddress(server))
		}
		time.Sleep(time.Millisecond) // a burst would overflow the servers' sockets
	}
}

func (p *gossipPool) awaitSilence() {
	for left := 1; left > 0; time.Sleep(gossipInterval) {
		p.mutex.Lock()
		left = len(p.rumors)
		p.mutex.Unlock()
	}
}

// awaitCatalog returns when the members' serfHealth checks have the status. To cost the servers little, it reads the
// whole list only when the last member that was missing has arrived.
func (p *gossipPool) awaitCatalog(missing []*member, status string) {
	p.awaitSilence()
	for len(missing) > 0 {
		var reply structs.IndexedHealthChecks
		last := structs.NodeSpecificRequest{Datacenter: datacenter, Node: missing[len(missing)-1].name}
		if p.reader.call("Health.NodeChecks", &last, &reply); len(without(missing, reply, status)) == len(missing) {
			time.Sleep(gossipInterval)
			continue
		}
		reply = structs.IndexedHealthChecks{}
		p.reader.call("Health.ChecksInState", &structs.ChecksInStateRequest{Datacenter: datacenter, State: status}, &reply)
		if missing = without(missing, reply, status); len(missing) > 0 {
			time.Sleep(time.Second)
		}
	}
}

// without leaves out the members that have the status in the reply.
func without(members []*member, reply structs.IndexedHealthChecks, status string) (rest []*member) {
	arrived := map[string]bool{}
	for _, check := range reply.HealthChecks {
		if check.CheckID == structs.SerfCheckID && check.Status == status {
			arrived[check.Node] = true
		}
	}
	for _, m := range members {
		if !arrived[m.name] {
			rest = append(rest, m)
		}
	}
	return rest
}
