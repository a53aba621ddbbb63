package ports

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/firewall"
	"virtlvm/internal/base/fqdn"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/prereq"
)

var (
	callListen = api.PeerCall[listenRequest, listeners]{Path: "/v1/peer/migration/listen"}
	callDial   = api.PeerCall[[]listeners, []attempt]{Path: "/v1/peer/migration/dial"}

	dialTimeout   = 5 * time.Second
	listenTimeout = 45 * time.Second // allows for a slow answer of another host
)

// Host takes part in a test, as a destination and as a source.
type Host struct {
	Name  string
	Root  fs.FS
	Peers api.Caller
	// Network returns migration.network.
	Network func() netip.Prefix
	// Receiving reports whether a guest is migrating to this host. libvirt may then have chosen a port that is not bound yet.
	Receiving func() bool
}

// PeerRoutes returns the routes through which another host has this one take part.
func (h Host) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{callListen.Handle(h.listen), callDial.Handle(h.dial)}
}

type listenRequest struct {
	Sources int `json:"sources"` // the number of hosts that will connect
}

// listeners describes the listeners of a destination.
type listeners struct {
	Name      string             `json:"name"`
	Address   string             `json:"address"` // as a source would be told it
	Ports     []int              `json:"ports"`
	Migration firewall.Migration `json:"migration"`
	Firewall  firewall.Kind      `json:"firewall,omitempty"`
}

// listen opens the lowest and the highest free port. A test never connects to another port, where QEMU may be waiting.
func (h Host) listen(ctx context.Context, _ string, q listenRequest) (listeners, error) {
	o := listeners{Name: h.Name, Migration: firewall.ReadMigration(h.Root), Firewall: firewall.Detect(h.Root)}
	address, err := prereq.AddressIn(h.Network(), h.Name)
	if err != nil {
		return o, api.NewError(api.KindUnsupported, err.Error())
	}
	if o.Address = address.String(); !address.IsValid() {
		o.Address = cmp.Or(o.Migration.Host, fqdn.Local(ctx))
	}
	open := func(port, step int) {
		for ; port >= o.Migration.First && port <= o.Migration.Last; port += step {
			if l, err := net.ListenTCP("tcp", &net.TCPAddr{Port: port}); err == nil {
				o.Ports = append(o.Ports, port)
				go h.greet(l, q.Sources)
				return
			}
		}
	}
	if open(o.Migration.Last, -1); !h.Receiving() {
		open(o.Migration.First, 1)
	}
	if len(o.Ports) == 0 {
		return o, api.Errorf(api.KindInUse, "the TCP ports %d to %d are all in use", o.Migration.First, o.Migration.Last)
	}
	return o, nil
}

// greet sends the host's name to each source.
func (h Host) greet(l *net.TCPListener, sources int) {
	defer func() { _ = l.Close() }()
	_ = l.SetDeadline(time.Now().Add(listenTimeout)) // the listener is open
	for range sources {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, h.Name) //nolint:errcheck // the source reports a failure
		_ = conn.Close()
	}
}

// attempt is the result of the connections to one destination.
type attempt struct {
	Port   int    `json:"port,omitempty"`   // the first that has failed
	Reason string `json:"reason,omitempty"` // empty if all have succeeded
	// Source is the address from which the connection was tried. It is absent if no firewall can be the cause.
	Source netip.Addr `json:"source,omitzero"`
}

func (Host) dial(ctx context.Context, _ string, offers []listeners) ([]attempt, error) {
	return env.Map(offers, func(o listeners) attempt {
		for _, a := range env.Map(o.Ports, func(port int) attempt { return connect(ctx, o, port) }) {
			if a.Reason != "" {
				return a
			}
		}
		return attempt{}
	}), nil
}

func connect(ctx context.Context, o listeners, port int) attempt {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	address, dialer := net.JoinHostPort(o.Address, strconv.Itoa(port)), net.Dialer{}
	route, err := dialer.DialContext(ctx, "udp", address) // sends nothing
	if err != nil {
		return attempt{Port: port, Reason: reason(err)}
	}
	source := netip.MustParseAddrPort(route.LocalAddr().String()).Addr()
	_ = route.Close()

	var name []byte
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		defer func() { _ = conn.Close() }()
		defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
		name, err = io.ReadAll(io.LimitReader(conn, 256))
	}
	switch {
	case err != nil:
		return attempt{port, reason(err), source}
	case string(name) != o.Name:
		return attempt{Port: port, Reason: "another host has answered"}
	}
	return attempt{}
}

func reason(err error) string {
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return "the name cannot be resolved"
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	return "no answer within " + dialTimeout.String()
}
