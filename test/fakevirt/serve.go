package fakevirt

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
)

// Procedures of libvirt's remote protocol (src/remote/remote_protocol.x).
const (
	procOpen               = 1
	procClose              = 2
	procVersion            = 4
	procCapabilities       = 7
	procCreate             = 9
	procCreateXML          = 10
	procDefineXML          = 11
	procDestroy            = 12
	procLookupUUID         = 24
	procNetworkXML         = 43
	procLookupNetwork      = 46
	procAuthList           = 66
	procLibraryVersion     = 157
	procGetState           = 212
	procListNetworks       = 283
	procDomainCapabilities = 342
	procCompareCPU         = 393
	procBaselineCPU        = 394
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

// All hosts have the same hardware.
const (
	capabilities = `<capabilities><guest><arch name='x86_64'><machine canonical='pc-q35-10.0'>q35</machine>
<machine canonical='pc-i440fx-10.0'>pc</machine><domain type='qemu'/></arch></guest></capabilities>`
	domainCapabilities = `<domainCapabilities><domain>qemu</domain><vcpu max='255'/>
<os supported='yes'><enum name='firmware'><value>efi</value></enum></os>
<cpu><mode name='host-model'><model>Nehalem</model></mode><mode name='custom'><model usable='yes'>Nehalem</model></mode></cpu></domainCapabilities>`
)

// states are the values of virDomainState.
var states = map[string]int{"running": 1, "paused": 3, "shutoff": 5, "shut off": 5}

var errNoDomain = errors.New("Domain not found") //nolint:staticcheck // libvirt's words

// Serve answers RPC calls on libvirt-sock, next to the status file directory, until ctx ends.
func (h *Host) Serve(ctx context.Context) error {
	l, err := net.Listen("unix", filepath.Join(filepath.Dir(h.RunDir()), "libvirt-sock"))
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
			for h.answer(ctx, conn) == nil {
			}
		})
	}
}

// answer reads one call and writes its reply.
func (h *Host) answer(ctx context.Context, conn net.Conn) error {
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
	body, err := h.procedure(ctx, binary.BigEndian.Uint32(head[12:]), args)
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

// procedure carries out a procedure and returns its encoded result. A domain argument begins with its name.
func (h *Host) procedure(ctx context.Context, proc uint32, args []byte) ([]byte, error) {
	switch proc {
	case procAuthList:
		return xdr(1, 0), nil // one method: none
	case procOpen, procClose:
		return nil, nil
	case procVersion, procLibraryVersion:
		return xdr(0, 10_000_013), nil
	case procCapabilities:
		return xdr(capabilities), nil
	case procDomainCapabilities:
		return xdr(domainCapabilities), nil
	case procListNetworks:
		return xdr(1, "default", make([]byte, 16), 1), nil
	case procLookupNetwork:
		return xdr("default", make([]byte, 16)), nil
	case procNetworkXML:
		return xdr("<network><name>default</name><forward mode='bridge'/><bridge name='ovs0'/></network>"), nil
	case procCompareCPU:
		return xdr(1), nil // identical
	case procBaselineCPU:
		return xdr("<cpu mode='custom'><model>Nehalem</model></cpu>"), nil
	case procLookupUUID:
		return h.describe(encodeDomain, func(g Guest) bool { return slices.Equal(rawUUID(g), args) })
	case procGetState:
		return h.describe(encodeState, named(firstString(args)))
	case procAllStats:
		return h.allStats(args)
	case procCreate:
		return nil, h.Start(ctx, firstString(args))
	case procCreateXML: // the guest is defined until procDestroy
		name, err := h.Define(ctx, []byte(firstString(args)))
		if err != nil {
			return nil, err
		}
		if err := h.Start(ctx, name); err != nil {
			return nil, errors.Join(err, h.UndefineStopped(ctx, name))
		}
		return h.describe(encodeDomain, named(name))
	case procDestroy:
		return nil, errors.Join(h.Destroy(ctx, firstString(args)), h.UndefineStopped(ctx, firstString(args)))
	case procDefineXML:
		name, err := h.Define(ctx, []byte(firstString(args)))
		if err != nil {
			return nil, err
		}
		return h.describe(encodeDomain, named(name))
	}
	return h.domainProcedure(ctx, proc, args)
}

// describe encodes the guest that matches.
func (h *Host) describe(encode func(Guest) []byte, matches func(Guest) bool) ([]byte, error) {
	guests, err := h.List()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(guests, matches)
	if i < 0 {
		return nil, errNoDomain
	}
	return encode(guests[i]), nil
}

func named(name string) func(Guest) bool {
	return func(g Guest) bool { return g.Name == name }
}

func encodeDomain(g Guest) []byte { return xdr(g.Name, rawUUID(g), cmp.Or(g.ID, -1)) }

// encodeState gives the reason "unknown", as libvirt does after a restart.
func encodeState(g Guest) []byte { return xdr(states[g.State], 0) }

func rawUUID(g Guest) []byte {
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
