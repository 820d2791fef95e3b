// As much of the wire formats of memberlist and Serf as the played members need. No encryption.

package main

import (
	"bufio"
	"bytes"
	"compress/lzw"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/hashicorp/go-msgpack/codec"
)

// The first byte of a message.
const (
	kindPing, kindIndirectPing, kindAck, kindSuspect, kindAlive, kindDead = 0, 1, 2, 3, 4, 5
	kindPushPull, kindCompound, kindSerf, kindCompressed                  = 6, 7, 8, 9
	kindNack, kindChecksum                                                = 11, 12
	serfJoin, serfPushPull, serfTags, serfCoordinate                      = 1, 2, 255, 1
)

const datagramBytes = 1400

// What members send.
type (
	probe struct{ SeqNo uint32 } // a ping, or a nack
	ack   struct {
		SeqNo   uint32
		Payload []byte
	}
	accusation struct { // suspect or dead
		Incarnation uint32
		Node, From  string
	}
	alive struct {
		Incarnation uint32
		Node        string
		Addr        []byte
		Port        int
		Meta, Vsn   []byte
	}
	compressed struct {
		Algo int
		Buf  []byte
	}
	pushPullHeader struct {
		Nodes, UserStateLen int
		Join                bool
	}
	nodeState struct {
		Name        string
		Addr        []byte
		Port        int
		Meta        []byte
		Incarnation uint32
		State       int
		Vsn         []byte
	}
	joinIntent struct {
		LTime int
		Node  string
	}
	serfState struct {
		LTime, EventLTime, QueryLTime int
		StatusLTimes                  map[string]int
	}
)

// incoming has the fields that are read of any message.
type incoming struct {
	SeqNo, Incarnation  uint32
	Node                string
	Buf                 []byte
	Nodes, UserStateLen int
}

var msgpack codec.MsgpackHandle

func encode(kind byte, values ...any) []byte {
	out := bytes.NewBuffer([]byte{kind})
	encoder := codec.NewEncoder(out, &msgpack)
	for _, value := range values {
		check(encoder.Encode(value))
	}
	return out.Bytes()
}

func compress(message []byte) []byte {
	var out bytes.Buffer
	writer := lzw.NewWriter(&out, lzw.LSB, 8)
	must(writer.Write(message))
	check(writer.Close())
	return encode(kindCompressed, compressed{Buf: out.Bytes()})
}

func decompress(data []byte) io.Reader { return lzw.NewReader(bytes.NewReader(data), lzw.LSB, 8) }

// datagram is compressed if that makes it shorter, and has a checksum.
func datagram(message []byte) []byte {
	if short := compress(message); len(short) < len(message) {
		message = short
	}
	return append(binary.BigEndian.AppendUint32([]byte{kindChecksum}, crc32.ChecksumIEEE(message)), message...)
}

// pack puts the messages into as few datagrams as hold them.
func pack(messages [][]byte) (datagrams [][]byte) {
	for len(messages) > 0 {
		head, body := []byte{kindCompound, 0}, []byte{}
		for len(messages) > 0 && len(head)+2+len(body)+len(messages[0]) <= datagramBytes {
			head[1]++
			head, body = binary.BigEndian.AppendUint16(head, uint16(len(messages[0]))), append(body, messages[0]...)
			messages = messages[1:]
		}
		datagrams = append(datagrams, datagram(append(head, body...)))
	}
	return datagrams
}

// unpack hands over the messages of a datagram that a member has to react to.
func unpack(data []byte, take func(kind byte, message incoming)) {
	kind, body := data[0], data[1:]
	var message incoming
	switch kind {
	case kindChecksum:
		unpack(body[4:], take)
	case kindCompound:
		parts := body[1+2*int(body[0]):]
		for number := range int(body[0]) {
			size := binary.BigEndian.Uint16(body[1+2*number:])
			unpack(parts[:size], take)
			parts = parts[size:]
		}
	case kindCompressed:
		check(codec.NewDecoderBytes(body, &msgpack).Decode(&message))
		unpack(must(io.ReadAll(decompress(message.Buf))), take)
	case kindPing, kindIndirectPing, kindSuspect, kindDead:
		check(codec.NewDecoderBytes(body, &msgpack).Decode(&message))
		take(kind, message)
	}
}

// readStream reads a whole ping or push/pull from a connection. It drops the state that a push/pull carries.
func readStream(stream io.Reader) (kind byte, message incoming, err error) {
	reader := bufio.NewReader(stream)
	if kind, err = reader.ReadByte(); err != nil {
		return
	}
	decoder := codec.NewDecoder(reader, &msgpack)
	if err = decoder.Decode(&message); err != nil {
		return
	}
	switch kind {
	case kindCompressed:
		return readStream(decompress(message.Buf))
	case kindPushPull:
		for left := message.Nodes; left > 0 && err == nil; left-- {
			err = decoder.Decode(&struct{}{})
		}
		if err == nil {
			_, err = reader.Discard(message.UserStateLen)
		}
	case kindPing:
	default:
		err = fmt.Errorf("a gossip stream begins with a message of type %d", kind)
	}
	return
}
