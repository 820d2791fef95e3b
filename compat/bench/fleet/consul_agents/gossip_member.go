// One played member: it has sockets of its own and answers the servers, but keeps no view of the pool.

package main

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-uuid"
	"github.com/hashicorp/serf/coordinate"
)

const (
	gossipPort    = 8301
	streamTimeout = 10 * time.Second
)

// The lowest, highest and current protocol version of memberlist, then of Serf.
var versions = []byte{1, 5, 2, 2, 5, 4}

type member struct {
	pool        *gossipPool
	number      int
	name        string
	tags        []byte
	udp         *net.UDPConn
	tcp         *net.TCPListener
	incarnation atomic.Uint32
	alive       atomic.Bool // has joined, and not failed
}

func newMember(pool *gossipPool, number int) *member {
	m := &member{pool: pool, number: number, name: nodeName(number)}
	m.tags = encode(serfTags, map[string]string{
		"role": "node", "dc": datacenter, "segment": "", "id": must(uuid.GenerateUUID()),
		"vsn": "2", "vsn_min": "2", "vsn_max": "3", "build": "1.12.9:",
	})
	m.tcp = must(net.ListenTCP("tcp4", &net.TCPAddr{IP: agentIP(number)}))
	m.udp = must(net.ListenUDP("udp4", &net.UDPAddr{IP: agentIP(number), Port: m.tcp.Addr().(*net.TCPAddr).Port}))
	m.incarnation.Store(1)
	go m.serveDatagrams()
	go m.serveStreams()
	return m
}

func (m *member) state() nodeState {
	address := m.udp.LocalAddr().(*net.UDPAddr)
	return nodeState{m.name, address.IP.To4(), address.Port, m.tags, m.incarnation.Load(), 0, versions}
}

func (m *member) aliveMessage() []byte {
	s := m.state()
	return encode(kindAlive, alive{s.Incarnation, s.Name, s.Addr, s.Port, s.Meta, s.Vsn})
}

func (m *member) joinIntent() []byte {
	return append([]byte{kindSerf}, encode(serfJoin, joinIntent{m.number + 1, m.name})...)
}

func (m *member) accusation(kind byte, accuser *member) []byte {
	return encode(kind, accusation{m.incarnation.Load(), m.name, accuser.name})
}

func (m *member) fail() {
	m.alive.Store(false)
	check(errors.Join(m.udp.Close(), m.tcp.Close()))
}

// countUnlessFailed counts an error, except that the member's own socket is closed.
func countUnlessFailed(err error) {
	if err != nil && !errors.Is(err, net.ErrClosed) {
		countError(err)
	}
}

func (m *member) send(data []byte, to *net.UDPAddr) {
	loopback(to.IP)
	_, err := m.udp.WriteToUDP(data, to)
	countUnlessFailed(err)
}

func ackMessage(sequence uint32) []byte {
	position := encode(serfCoordinate, coordinate.NewCoordinate(coordinate.DefaultConfig()))
	return encode(kindAck, ack{sequence, position})
}

func (m *member) serveDatagrams() {
	buffer := make([]byte, 2*datagramBytes)
	for {
		size, from, err := m.udp.ReadFromUDP(buffer)
		if err != nil {
			countUnlessFailed(err)
			return
		}
		unpack(buffer[:size], func(kind byte, message incoming) {
			subject, played := m.pool.byName[message.Node]
			switch {
			case kind == kindIndirectPing && played && !subject.alive.Load():
				m.send(datagram(encode(kindNack, probe{message.SeqNo})), from)
			case kind == kindPing || kind == kindIndirectPing:
				m.send(datagram(ackMessage(message.SeqNo)), from)
			case played && subject.alive.Load():
				subject.refute(message.Incarnation)
			}
		})
	}
}

// refute answers the claim that a living member is suspect or dead, which counts as an error.
func (m *member) refute(incarnation uint32) {
	if m.incarnation.CompareAndSwap(incarnation, incarnation+1) {
		countError(fmt.Errorf("a server suspected %s, which is alive", m.name))
		m.pool.spread(m.aliveMessage())
	}
}

func (m *member) serveStreams() {
	for {
		conn, err := m.tcp.Accept()
		if err != nil {
			countUnlessFailed(err)
			return
		}
		go func() { countUnlessFailed(m.answerStream(conn)) }()
	}
}

func (m *member) answerStream(conn net.Conn) error {
	defer conn.Close()
	check(conn.SetDeadline(time.Now().Add(streamTimeout)))
	kind, message, err := readStream(conn)
	if err != nil {
		return err
	}
	if kind == kindPing {
		_, err = conn.Write(ackMessage(message.SeqNo))
	} else {
		_, err = conn.Write(pushPullMessage(m.pool.living(), false))
	}
	return err
}

// pushPull exchanges states with a server. After an error it tries again, as retry_join does.
func (m *member) pushPull(server int, state []byte) {
	for err := m.tryPushPull(server, state); err != nil; err = m.tryPushPull(server, state) {
		countError(err)
		time.Sleep(time.Second)
	}
}

func (m *member) tryPushPull(server int, state []byte) error {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: agentIP(m.number)}, Timeout: streamTimeout}
	conn, err := dialer.Dial("tcp4", gossipAddress(server).String())
	if err != nil {
		return err
	}
	defer conn.Close()
	check(conn.SetDeadline(time.Now().Add(streamTimeout)))
	if _, err = conn.Write(state); err == nil {
		_, _, err = readStream(conn)
	}
	return err
}

func gossipAddress(server int) *net.UDPAddr {
	return &net.UDPAddr{IP: serverIP(server), Port: gossipPort}
}

func pushPullMessage(members []*member, join bool) []byte {
	times, values := map[string]int{}, []any{nil}
	for _, m := range members {
		values, times[m.name] = append(values, m.state()), m.number+1
	}
	serf := encode(serfPushPull, serfState{len(members), 1, 1, times})
	values[0] = pushPullHeader{len(members), len(serf), join}
	return compress(append(encode(kindPushPull, values...), serf...))
}
