// One client agent's requests, with Consul's own connection pool and messages.

package main

import (
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"log"
	"math/rand"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/agent/pool"
	"github.com/hashicorp/consul/agent/structs"
	"github.com/hashicorp/consul/proto/pbsubscribe"
	"github.com/hashicorp/consul/tlsutil"
	"github.com/hashicorp/consul/types"
	"github.com/hashicorp/serf/coordinate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	datacenter = "dc1"
	rpcPort    = 8300
)

type agent struct {
	node     string
	ip       net.IP
	token    string
	pool     *pool.ConnPool
	channels []func() *grpc.ClientConn // to each server, dialed on first use
	server   atomic.Int64              // the current one, modulo their number
	step     int64                     // to the next one: each agent has the servers in an order of its own
	syncing  sync.Mutex                // an agent sends its changes one after the other
}

var tlsSettings = sync.OnceValue(func() *tlsutil.Configurator {
	config := tlsutil.Config{Domain: "consul"}
	if plan.Certificates != "" {
		config.InternalRPC = tlsutil.ProtocolConfig{
			CAFile:         filepath.Join(plan.Certificates, "consul-agent-ca.pem"),
			CertFile:       filepath.Join(plan.Certificates, "dc1-client-consul-0.pem"),
			KeyFile:        filepath.Join(plan.Certificates, "dc1-client-consul-0-key.pem"),
			VerifyOutgoing: true, VerifyServerHostname: true,
		}
	}
	return must(tlsutil.NewConfigurator(config, nil))
})

func newAgent(number int) *agent {
	a := &agent{node: nodeName(number), ip: agentIP(number)}
	if plan.TokenPrefix != "" {
		a.token = fmt.Sprintf("%s%012d", plan.TokenPrefix, number)
	}
	a.pool = &pool.ConnPool{
		SrcAddr: &net.TCPAddr{IP: a.ip}, Logger: log.New(io.Discard, "", 0), MaxTime: time.Hour, MaxStreams: 32,
		TLSConfigurator: tlsSettings(), Datacenter: datacenter, DefaultQueryTime: 5 * time.Minute,
		MaxQueryTime: 10 * time.Minute, RPCHoldTimeout: 7 * time.Second,
	}
	a.pool.SetRPCClientTimeout(time.Minute)
	a.server.Store(int64(number))
	a.step = 1 + rand.Int63n(int64(len(plan.Servers)-1))
	for server := range plan.Servers {
		a.channels = append(a.channels, sync.OnceValue(func() *grpc.ClientConn { return a.dialGRPC(server) }))
	}
	return a
}

// dialing limits the dials in progress. With thousands of TLS handshakes to compute, this one process would leave
// connections silent for longer than the servers allow.
var dialing = make(chan struct{}, 1000)

func (a *agent) dialGRPC(server int) *grpc.ClientConn {
	address := &net.TCPAddr{IP: serverIP(server), Port: rpcPort}
	dial := func(context.Context, string) (net.Conn, error) {
		dialing <- struct{}{}
		defer func() { <-dialing }()
		conn, _, err := a.pool.DialTimeout(datacenter, address.IP.String(), address, pool.RPCGRPC)
		return conn, err
	}
	return must(grpc.Dial(address.String(), grpc.WithContextDialer(dial),
		grpc.WithTransportCredentials(insecure.NewCredentials())))
}

// failOver counts the error, moves on to the next server, and backs off.
func (a *agent) failOver(server int64, err error) {
	countError(err)
	a.server.CompareAndSwap(server, server+a.step)
	time.Sleep(time.Duration(200+rand.Intn(800)) * time.Millisecond)
}

// call retries until it succeeds.
func (a *agent) call(method string, args, reply any) {
	for {
		server := a.server.Load()
		address := &net.TCPAddr{IP: serverIP(int(server)), Port: rpcPort}
		err := a.pool.RPC(datacenter, address.IP.String(), address, method, args, reply)
		if err == nil {
			return
		}
		a.failOver(server, err)
	}
}

func (a *agent) staleRead() structs.QueryOptions {
	return structs.QueryOptions{Token: a.token, AllowStale: true}
}

func (a *agent) register(service string, slot int, status, output string) {
	id := fmt.Sprintf("%s-%d", service, slot)
	a.call("Catalog.Register", &structs.RegisterRequest{
		Datacenter: datacenter, Node: a.node, Address: a.ip.String(), WriteRequest: structs.WriteRequest{Token: a.token},
		Service: &structs.NodeService{
			ID: id, Service: service, Port: 8000 + slot, Tags: []string{"v1", "zone-a"},
			Weights: &structs.Weights{Passing: 1, Warning: 1},
		},
		Check: &structs.HealthCheck{
			Node: a.node, CheckID: types.CheckID("service:" + id), Name: "health", Status: status, Output: output,
			ServiceID: id,
		},
	}, &struct{}{})
}

// poll follows a service by blocking queries.
func (a *agent) poll(w *watcher) {
	request := structs.ServiceSpecificRequest{
		Datacenter: datacenter, ServiceName: serviceName(w.service), QueryOptions: a.staleRead(),
	}
	request.MaxQueryTime = 5 * time.Minute
	for {
		var reply structs.IndexedCheckServiceNodes
		a.call("Health.ServiceNodes", &request, &reply)
		request.MinQueryIndex = reply.Index
		for _, instance := range reply.Nodes {
			for _, check := range instance.Checks {
				w.saw(check.Output)
			}
		}
		w.ready.Store(true)
	}
}

// subscribe follows a service by streaming, and resumes from its index after an error.
func (a *agent) subscribe(w *watcher) {
	request := &pbsubscribe.SubscribeRequest{
		Topic: pbsubscribe.Topic_ServiceHealth, Datacenter: datacenter, Token: a.token, Key: serviceName(w.service),
	}
	for {
		server := a.server.Load()
		client := pbsubscribe.NewStateChangeSubscriptionClient(a.channels[int(server)%len(a.channels)]())
		stream, err := client.Subscribe(context.Background(), request, grpc.ForceCodec(sharedEvents{}))
		for inSnapshot := request.Index == 0; err == nil; {
			var event *pbsubscribe.Event
			if err = stream.RecvMsg(&event); err != nil {
				break
			}
			takeEvent(w, event)
			inSnapshot = (inSnapshot || event.GetNewSnapshotToFollow()) && !event.GetEndOfSnapshot()
			if request.Index = event.Index; inSnapshot {
				request.Index = 0
			}
		}
		a.failOver(server, err)
	}
}

// sharedEvents is a gRPC codec that decodes equal events once. Real agents have a core each. Played ones that all
// decode the same snapshot keep each other from running for seconds, even between a connect and its first byte.
type sharedEvents struct{}

var decodedEvents sync.Map // by the hash of their bytes
var hashSeed = maphash.MakeSeed()

func (sharedEvents) Name() string { return "proto" }

func (sharedEvents) Marshal(request any) ([]byte, error) {
	return request.(*pbsubscribe.SubscribeRequest).MarshalBinary()
}

func (sharedEvents) Unmarshal(data []byte, into any) error {
	hash := maphash.Bytes(hashSeed, data)
	found, ok := decodedEvents.Load(hash)
	if !ok {
		event := &pbsubscribe.Event{}
		if err := event.UnmarshalBinary(data); err != nil {
			return err
		}
		found, _ = decodedEvents.LoadOrStore(hash, event)
	}
	*into.(**pbsubscribe.Event) = found.(*pbsubscribe.Event)
	return nil
}

func takeEvent(w *watcher, event *pbsubscribe.Event) {
	for _, inner := range event.GetEventBatch().GetEvents() {
		takeEvent(w, inner)
	}
	for _, check := range event.GetServiceHealth().GetCheckServiceNode().GetChecks() {
		w.saw(check.Output)
	}
	if event.GetEndOfSnapshot() {
		w.ready.Store(true)
	}
}

// startChores does what an idle agent does: coordinates at 64 a second for the cluster, and anti-entropy's reads
// every minute, plus a minute for each doubling of the cluster beyond 128.
func (a *agent) startChores() {
	go every(max(15*time.Second, time.Duration(plan.Agents)*time.Second/64), func() {
		position := coordinate.NewCoordinate(coordinate.DefaultConfig())
		position.Vec[0] = rand.Float64() / 1000
		a.call("Coordinate.Update", &structs.CoordinateUpdateRequest{
			Datacenter: datacenter, Node: a.node, Coord: position, WriteRequest: structs.WriteRequest{Token: a.token},
		}, &struct{}{})
	})
	go every(scaled(time.Minute, 128), func() {
		request := structs.NodeSpecificRequest{Datacenter: datacenter, Node: a.node, QueryOptions: a.staleRead()}
		a.call("Catalog.NodeServiceList", &request, &structs.IndexedNodeServiceList{})
		a.call("Health.NodeChecks", &request, &structs.IndexedHealthChecks{})
	})
}

// scaled is the interval, and once more for each doubling of the agents beyond the threshold.
func scaled(interval time.Duration, threshold int) time.Duration {
	total := interval
	for size := threshold; size < plan.Agents; size *= 2 {
		total += interval
	}
	return total
}

// every repeats the work for ever, first after a random part of the interval.
func every(interval time.Duration, work func()) {
	for time.Sleep(time.Duration(rand.Int63n(int64(interval)))); ; time.Sleep(interval) {
		work()
	}
}
