package nbdserver

import (
	"net"
	"sync"

	"golang.org/x/sys/unix"
)

// The only metadata context, and the number that this server gives it.
const (
	allocationContext = "base:allocation"
	allocationID      = 1
)

// Types of the chunks of a structured reply.
const (
	chunkData   = 1
	chunkStatus = 5
	chunkError  = 1<<15 + 1
)

// replier answers the requests of one connection. It is safe for concurrent use after the negotiation.
type replier struct {
	conn         net.Conn
	isStructured bool
	writing      sync.Mutex
}

func (r *replier) data(q request, data []byte) {
	if !r.isStructured {
		r.simple(q, 0, data)
		return
	}
	r.chunk(q, chunkData, be.AppendUint64(nil, uint64(q.Offset)), data) //nolint:gosec // never negative
}

// status describes the first bytes of the requested range.
func (r *replier) status(q request, length int64, isZero bool) {
	const holeOfZeros = 3
	var state uint32
	if isZero {
		state = holeOfZeros
	}
	fields := be.AppendUint32(nil, allocationID)
	fields = be.AppendUint32(fields, uint32(length)) //nolint:gosec // at most that of the request
	r.chunk(q, chunkStatus, be.AppendUint32(fields, state), nil)
}

func (r *replier) failure(q request) {
	if !r.isStructured {
		r.simple(q, uint32(unix.EIO), nil)
		return
	}
	const messageLength = 0
	r.chunk(q, chunkError, be.AppendUint16(be.AppendUint32(nil, uint32(unix.EIO)), messageLength), nil)
}

func (r *replier) simple(q request, errno uint32, data []byte) {
	header := be.AppendUint32(nil, replyMagic)
	header = be.AppendUint32(header, errno)
	r.send(be.AppendUint64(header, q.Cookie), data)
}

// chunk sends a structured reply that has one chunk.
func (r *replier) chunk(q request, kind uint16, fields, data []byte) {
	const (
		magic  = 0x668e33ef
		isLast = 1
	)
	header := be.AppendUint32(nil, magic)
	header = be.AppendUint16(header, isLast)
	header = be.AppendUint16(header, kind)
	header = be.AppendUint64(header, q.Cookie)
	header = be.AppendUint32(header, uint32(len(fields)+len(data))) //nolint:gosec // limited by maxRequest
	r.send(append(header, fields...), data)
}

func (r *replier) send(header, data []byte) {
	r.writing.Lock()
	defer r.writing.Unlock()
	if _, err := (&net.Buffers{header, data}).WriteTo(r.conn); err != nil {
		r.conn.Close() // the client reports that
	}
}
