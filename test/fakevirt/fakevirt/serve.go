package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"virtlvm/test/fakevirt"
)

// Procedures of libvirt's remote protocol (src/remote/remote_protocol.x).
const (
	procOpen       = 1
	procClose      = 2
	procCreate     = 9
	procDefineXML  = 11
	procLookupUUID = 24
	procAuthList   = 66
	procGetState   = 212
)

// A message begins with its length, program, version, procedure, type, serial and status.
const (
	headerSize = 28
	maxMessage = 32 << 20
)

// Values of virErrorNumber.
const (
	codeInternal = 1
	codeNoDomain = 42
)

// states are the values of virDomainState.
var states = map[string]int{"running": 1, "paused": 3, "shutoff": 5, "shut off": 5}

var errNoDomain = errors.New("Domain not found") //nolint:staticcheck // libvirt's words

// serve answers RPC calls on libvirt-sock, next to the status file directory, until ctx ends.
func (c *cli) serve(ctx context.Context) error {
	l, err := net.Listen("unix", filepath.Join(filepath.Dir(c.host.RunDir()), "libvirt-sock"))
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var clients sync.WaitGroup
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil {
			clients.Wait()
			return nil
		}
		if err != nil {
			return err
		}
		clients.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			for c.answer(ctx, conn) == nil {
			}
		})
	}
}

// answer reads one call and writes its reply.
func (c *cli) answer(ctx context.Context, conn net.Conn) error {
	var head [headerSize]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size < headerSize || size > maxMessage {
		return fmt.Errorf("invalid message length %d", size)
	}
	args := make([]byte, size-headerSize)
	if _, err := io.ReadFull(conn, args); err != nil {
		return err
	}
	status := 0
	body, err := c.call(ctx, binary.BigEndian.Uint32(head[12:]), args)
	if err != nil {
		code := codeInternal
		if errors.Is(err, errNoDomain) {
			code = codeNoDomain
		}
		// The start of a remote_error: code, domain (QEMU), optional message, level (error).
		status, body = 1, xdr(code, 10, 1, err.Error(), 2)
	}
	_, err = conn.Write(xdr(headerSize+len(body), head[4:16], 1, head[20:24], status, body))
	return err
}

// call carries out a procedure and returns its encoded result. A domain argument begins with its name.
func (c *cli) call(ctx context.Context, proc uint32, args []byte) ([]byte, error) {
	switch proc {
	case procAuthList:
		return xdr(1, 0), nil // one method: none
	case procOpen, procClose:
		return nil, nil
	case procLookupUUID:
		return c.describe(domain, func(g fakevirt.Guest) bool { return slices.Equal(rawUUID(g), args) })
	case procGetState:
		return c.describe(state, named(firstString(args)))
	case procCreate:
		return nil, c.host.Start(ctx, firstString(args))
	case procDefineXML:
		name, err := c.host.Define(ctx, []byte(firstString(args)))
		if err != nil {
			return nil, err
		}
		return c.describe(domain, named(name))
	}
	return nil, fmt.Errorf("unknown procedure: %d", proc)
}

// describe encodes the guest that matches.
func (c *cli) describe(encode func(fakevirt.Guest) []byte, matches func(fakevirt.Guest) bool) ([]byte, error) {
	guests, err := c.host.List()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(guests, matches)
	if i < 0 {
		return nil, errNoDomain
	}
	return encode(guests[i]), nil
}

func named(name string) func(fakevirt.Guest) bool {
	return func(g fakevirt.Guest) bool { return g.Name == name }
}

func domain(g fakevirt.Guest) []byte { return xdr(g.Name, rawUUID(g), cmp.Or(g.ID, -1)) }

// state gives the reason "unknown", as libvirt does after a restart.
func state(g fakevirt.Guest) []byte { return xdr(states[g.State], 0) }

func rawUUID(g fakevirt.Guest) []byte {
	raw, _ := hex.DecodeString(strings.ReplaceAll(g.UUID, "-", "")) // an invalid one matches no lookup
	return raw
}

// firstString decodes the string at the start of args, or returns "".
func firstString(args []byte) string {
	if len(args) < 4 || int(binary.BigEndian.Uint32(args)) > len(args)-4 {
		return ""
	}
	return string(args[4:][:binary.BigEndian.Uint32(args)])
}

// xdr encodes integers and strings according to RFC 4506, and copies byte slices.
func xdr(values ...any) (b []byte) {
	for _, v := range values {
		switch v := v.(type) {
		case int:
			b = binary.BigEndian.AppendUint32(b, uint32(v))
		case string:
			b = append(b, xdr(len(v), []byte(v), make([]byte, -len(v)&3))...)
		case []byte:
			b = append(b, v...)
		}
	}
	return b
}
