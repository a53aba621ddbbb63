package benchio

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/storagedaemon"
)

// lun serves a sparse file over NBD, with latency, and counts the bytes.
type lun struct {
	file    *os.File
	socket  string
	latency time.Duration
	bytes   atomic.Int64
}

func serve(b *testing.B, path string, latency time.Duration) *lun {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(b, err)
	l := &lun{file: f, socket: b.TempDir() + "/s", latency: latency}
	listener, err := net.Listen("unix", l.socket)
	require.NoError(b, err)
	b.Cleanup(func() { _, _ = listener.Close(), f.Close() })
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			l.answer(b, conn)
		}
	}()
	return l
}

func (l *lun) node() storagedaemon.Args {
	return storagedaemon.Args{"driver": "nbd", "server": storagedaemon.Args{"type": "unix", "path": l.socket}}
}

// answer uses the old-style handshake, and offers only reads and writes.
func (l *lun) answer(b *testing.B, conn net.Conn) {
	const read, write = 0, 1
	be := binary.BigEndian
	hello := be.AppendUint32(be.AppendUint64([]byte("NBDMAGIC\x00\x00\x42\x02\x81\x86\x12\x53"), 3*tebibyte), 1)
	_, _ = conn.Write(append(hello, make([]byte, 124)...))
	for {
		var q struct {
			Magic       uint32
			Flags, Type uint16
			Handle      uint64
			Offset      int64
			Length      uint32
		}
		if binary.Read(conn, be, &q) != nil || q.Type > write {
			return
		}
		data, reply := make([]byte, q.Length), be.AppendUint64([]byte("\x67\x44\x66\x98\x00\x00\x00\x00"), q.Handle)
		if l.bytes.Add(int64(q.Length)); q.Type == read {
			_, _ = l.file.ReadAt(data, q.Offset) // zeros beyond its end
			reply = append(reply, data...)
		} else if _, err := io.ReadFull(conn, data); err == nil {
			_, err = l.file.WriteAt(data, q.Offset)
			assert.NoError(b, err)
		}
		time.AfterFunc(l.latency, func() { _, _ = conn.Write(reply) })
	}
}
