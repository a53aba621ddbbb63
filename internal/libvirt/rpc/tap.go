package rpc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"

	"github.com/digitalocean/go-libvirt/socket"
)

// go-libvirt drops block threshold events and misreads the reply of virDomainGetDiskErrors, so these two messages are
// read from the connection. The numbers and layouts are those of libvirt's remote_protocol.x.
const (
	remoteProgram      = 0x20008086
	procDiskErrors     = 263
	procBlockThreshold = 385
	maxMessage         = 32 << 20
)

// tapped returns a client that passes the payload of each successful message of a procedure to see, before go-libvirt
// reads it. see may modify the payload.
func (v *Virt) tapped(procedure uint32, see func(payload []byte)) *Virt {
	o := v.o
	o.wrap = func(conn net.Conn) net.Conn { return &tap{Conn: conn, procedure: procedure, see: see} }
	return &Virt{o}
}

type tap struct {
	net.Conn
	procedure uint32
	see       func([]byte)
	unread    bytes.Buffer
}

func (t *tap) Read(b []byte) (int, error) {
	if t.unread.Len() == 0 {
		if err := t.receive(); err != nil {
			return 0, err
		}
	}
	return t.unread.Read(b)
}

func (t *tap) receive() error {
	var h struct {
		Length uint32
		socket.Header
	}
	if err := binary.Read(io.TeeReader(t.Conn, &t.unread), binary.BigEndian, &h); err != nil {
		return err
	}
	start := t.unread.Len()
	if h.Length > maxMessage || int(h.Length) < start {
		return errors.New("libvirt sent a message of invalid length")
	}
	_, err := io.CopyN(&t.unread, t.Conn, int64(h.Length)-int64(start))
	if err == nil && h.Program == remoteProgram && h.Procedure == t.procedure && h.Status == socket.StatusOK {
		t.see(t.unread.Bytes()[start:])
	}
	return err
}

// decoder reads the XDR items of a payload (RFC 4506). Items beyond its end are zero.
type decoder []byte

func (x *decoder) bytes(n int64) []byte {
	b := (*x)[:min(n, int64(len(*x)))]
	*x = (*x)[min((n+3)&^3, int64(len(*x))):]
	return b
}

// number reads an unsigned integer of 4 or 8 bytes.
func (x *decoder) number(width int64) (n int64) {
	for _, b := range x.bytes(width) {
		n = n<<8 | int64(b)
	}
	return n
}

func (x *decoder) text() string { return string(x.bytes(x.number(4))) }
