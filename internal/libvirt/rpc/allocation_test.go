package rpc

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func xdrWords(words ...uint32) []byte {
	b, _ := binary.Append(nil, binary.BigEndian, words)
	return b
}

func TestTapDecodesThresholdEvents(t *testing.T) {
	event := slices.Concat(xdrWords(7, 3), []byte("vm1\x00"), xdrWords(1, 2, 3, 4, 5, 6), []byte("vda[1]\x00\x00"),
		xdrWords(1, 8), []byte("/dev/a/b"), xdrWords(1, 0, 0, 512))
	packet := func(procedure uint32) []byte {
		return append(xdrWords(uint32(28+len(event)), remoteProgram, 1, procedure, 2, 0, 0), event...)
	}
	stream := slices.Concat(packet(1), packet(procBlockThreshold), packet(2))
	client, server := net.Pipe()
	go func() {
		for part := range slices.Chunk(stream, 5) {
			_, _ = server.Write(part)
		}
		_ = server.Close()
	}()
	var seen []Allocation
	passed, err := io.ReadAll(iotest.OneByteReader(&tap{Conn: client, procedure: procBlockThreshold, see: func(payload []byte) {
		guest, a := parseThreshold(payload)
		assert.Equal(t, "00000001-0000-0002-0000-000300000004", guest)
		seen = append(seen, a)
	}}))
	require.NoError(t, err)
	assert.Equal(t, stream, passed)
	assert.Equal(t, []Allocation{{Node: "vda[1]", Path: "/dev/a/b", Threshold: 1 << 32, End: 1<<32 + 512}}, seen)
}

func TestOnlyNoSpace(t *testing.T) {
	ready := func(disk string) bool { return disk != "vdc" }
	reply := func(second string, code uint32) decoder {
		return slices.Concat(xdrWords(2, 3), []byte("vda\x00"), xdrWords(2, 3), []byte(second+"\x00"), xdrWords(code, 2))
	}
	assert.True(t, onlyNoSpace(reply("vdb", 2), ready))
	assert.False(t, onlyNoSpace(reply("vdb", 1), ready), "EIO")
	assert.False(t, onlyNoSpace(reply("vdc", 2), ready), "still full")
	assert.False(t, onlyNoSpace(reply("vdb", 2)[:21], ready), "truncated")
	assert.False(t, onlyNoSpace(xdrWords(0, 0), ready), "no error")
}
