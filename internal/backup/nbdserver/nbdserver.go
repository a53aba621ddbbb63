// Package nbdserver exports files to QEMU, read-only and over a private Unix socket. QEMU thus interprets an image whose
// bytes this process fetches and verifies. See doc/proto.md of the NBD project for the protocol.
package nbdserver

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/tempdir"
)

const (
	optionGo                              = 7
	optionStructuredReply                 = 8
	optionSetMetaContext                  = 10
	replyMetaContext                      = 4
	commandBlockStatus                    = 7
	replyAck, replyInfo, replyUnsupported = 1, 3, 1<<31 + 1
	commandRead                           = 0
	optionReplyMagic, replyMagic          = 0x3e889045565a9, 0x67446698
	maxOption, maxRequest                 = 4 << 10, 32 << 20
	// parallel is the number of requests that QEMU sends at once.
	parallel = 16
	sector   = 512
)

var be = binary.BigEndian

// File is an export. Its name is its index.
type File interface {
	Size() int64
	// Read calls use with exactly length bytes, which are zeros beyond the end of the file.
	Read(offset int64, length int, use func([]byte)) error
}

// Sparse is a File that knows where it has no data, so that QEMU need not read there.
type Sparse interface {
	// Status reports whether a range begins with such zeros, and for how many bytes that is so, or is not.
	Status(offset, length int64) (same int64, isZero bool, _ error)
}

func isSparse(file File) bool {
	_, implements := file.(Sparse)
	return implements
}

// Node returns QEMU's block node for an export.
func Node(socket string, index int) qemuimg.Node {
	return qemuimg.Node{"driver": "nbd", "export": strconv.Itoa(index), "server": qemuimg.Node{"type": "unix", "path": socket}}
}

// Serve exports files until use returns. If a file cannot be read, the context of use ends. That error is the result, because
// QEMU sees only EIO.
func Serve(ctx context.Context, files []File, use func(ctx context.Context, socket string) error) error {
	dir, err := tempdir.Make(os.TempDir(), "nbd")
	if err != nil {
		return err
	}
	defer dir.Remove()
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", filepath.Join(dir.Path, "nbd"))
	if err != nil {
		return err
	}
	serving, stop := context.WithCancel(ctx)
	defer stop()
	s := server{files: files, stop: stop}
	var clients sync.WaitGroup
	clients.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			clients.Go(func() { s.serve(ctx, conn) })
		}
	})
	err = use(serving, listener.Addr().String())
	listener.Close()
	if clients.Wait(); s.failed != nil && ctx.Err() == nil {
		return s.failed
	}
	return err
}

type server struct {
	files  []File
	stop   func()
	once   sync.Once
	failed error
}

// serve ends when the client disconnects, or asks for anything but data or its status.
func (s *server) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	if err := conn.(*net.UnixConn).SetWriteBuffer(4 << 20); err != nil {
		api.Warn(ctx, api.WarnOther, "", "the backup is read through a small buffer: %v", err)
	}
	in := bufio.NewReader(conn)
	out := &replier{conn: conn}
	file := s.negotiate(in, out)
	var requests errgroup.Group
	requests.SetLimit(parallel)
	for file != nil {
		var q request
		if binary.Read(in, be, &q) != nil || !q.isValidFor(file, out) {
			break
		}
		requests.Go(func() error {
			if err := q.answer(file, out); err != nil {
				s.once.Do(func() { s.failed = err })
				s.stop() // first, so that use can discard whatever its client makes of the error
				out.failure(q)
			}
			return nil
		})
	}
	requests.Wait() //nolint:errcheck // they return no error
}

// request is what a client sends after the negotiation.
type request struct {
	Magic          uint32
	Flags, Command uint16
	Cookie         uint64
	Offset         int64
	Length         uint32
}

func (q request) isValidFor(file File, out *replier) bool {
	isRead := q.Command == commandRead && q.Length <= maxRequest
	isStatus := q.Command == commandBlockStatus && isSparse(file) && out.isStructured
	return q.Offset >= 0 && (isRead || isStatus)
}

func (q request) answer(file File, out *replier) error {
	if q.Command == commandRead {
		return file.Read(q.Offset, int(q.Length), func(data []byte) { out.data(q, data) })
	}
	same, isZero, err := file.(Sparse).Status(q.Offset, int64(q.Length))
	if err != nil {
		return err
	}
	out.status(q, same, isZero)
	return nil
}

// negotiate returns the file that the client selects, or nil.
func (s *server) negotiate(in io.Reader, replies *replier) File {
	out := replies.conn
	const fixedNewstyle, readOnly = 1, 3
	var clientFlags uint32
	_, err := out.Write(be.AppendUint16([]byte("NBDMAGICIHAVEOPT"), fixedNewstyle))
	for err = errors.Join(err, binary.Read(in, be, &clientFlags)); err == nil; {
		var option struct {
			Magic        uint64
			Type, Length uint32
		}
		if binary.Read(in, be, &option) != nil || option.Length > maxOption {
			return nil
		}
		reply := func(kind uint32, data []byte) {
			header := be.AppendUint32(be.AppendUint32(be.AppendUint64(nil, optionReplyMagic), option.Type), kind)
			_, err = out.Write(append(be.AppendUint32(header, uint32(len(data))), data...)) //nolint:gosec // a few bytes
		}
		data := make([]byte, option.Length)
		if _, err := io.ReadFull(in, data); err != nil {
			return nil
		}
		if option.Type == optionStructuredReply && slices.ContainsFunc(s.files, isSparse) {
			replies.isStructured = true
			reply(replyAck, nil)
			continue
		}
		selectsContext := option.Type == optionSetMetaContext && replies.isStructured
		if option.Type != optionGo && !selectsContext {
			reply(replyUnsupported, nil)
			continue
		}
		if len(data) < 4 || int(be.Uint32(data)) > len(data)-4 {
			return nil
		}
		i, invalid := strconv.Atoi(string(data[4:][:be.Uint32(data)]))
		if invalid != nil || i < 0 || i >= len(s.files) {
			return nil
		}
		if selectsContext {
			if isSparse(s.files[i]) && bytes.Contains(data, []byte(allocationContext)) {
				reply(replyMetaContext, append(be.AppendUint32(nil, allocationID), allocationContext...))
			}
			reply(replyAck, nil)
			continue
		}
		size := (s.files[i].Size() + sector - 1) / sector * sector
		reply(replyInfo, be.AppendUint16(be.AppendUint64([]byte{0, 0}, uint64(size)), readOnly)) //nolint:gosec // never negative
		reply(replyAck, nil)
		return s.files[i]
	}
	return nil
}
