package rpc

import (
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/duplex"
)

// Serial opens the first serial console of a guest. The stream ends when its QEMU does.
func (v *Virt) Serial(ctx context.Context, uuid string, force bool) (io.ReadWriteCloser, error) {
	const what = "open the serial console"
	dom, err := ask(ctx, v, what, uuid, writeSockets, func(_ *libvirt.Libvirt, dom libvirt.Domain) (libvirt.Domain, error) { return dom, nil })
	if err != nil {
		return nil, err
	}
	conn, err := v.dial(ctx, writeSockets)
	if err != nil {
		return nil, explain(what, err)
	}
	flags := libvirt.DomainConsoleSafe
	if force {
		flags |= libvirt.DomainConsoleForce
	}
	user, guest := net.Pipe()
	opened := make(chan error, 2)
	go func() {
		l := newClient(conn)
		defer hangUp(l, conn)
		defer guest.Close()
		err := l.ConnectToURI(libvirt.QEMUSystem)
		if err == nil {
			s := &serialStream{guest: guest, libvirt: conn, opened: opened}
			err = l.DomainOpenConsoleBidirectional(dom, nil, s, s, uint32(flags)) //nolint:gosec // constant flags
		}
		opened <- err
	}()
	select {
	case err = <-opened:
	case <-time.After(v.o.Timeout):
		err = context.DeadlineExceeded
	}
	if err == nil {
		return user, nil
	}
	if _, _ = user.Close(), conn.Close(); strings.Contains(err.Error(), "Active console session") {
		return nil, api.NewError(api.KindInUse, "somebody else is using the serial console; add --force to disconnect them")
	}
	return nil, explain(what, err)
}

// serialStream adapts a connection to go-libvirt, whose first read shows that the console is open.
type serialStream struct {
	guest, libvirt net.Conn
	opened         chan<- error
}

func (s *serialStream) Read(b []byte) (int, error) {
	if s.opened != nil {
		s.opened <- nil
		s.opened = nil
	}
	n, err := s.guest.Read(b)
	if err != nil {
		// go-libvirt finishes the stream, which ends the session unless libvirt hangs.
		time.AfterFunc(closeTimeout, func() { _ = s.libvirt.Close() })
		return n, io.EOF
	}
	return n, nil
}

// Write never fails, because go-libvirt would then block on the next packet. Read ends the session.
func (s *serialStream) Write(b []byte) (int, error) {
	_, _ = s.guest.Write(b) //nolint:errcheck // the reader notices the end of the console
	return len(b), nil
}

// Display connects to the VNC server of a running guest.
func (v *Virt) Display(ctx context.Context, uuid string) (io.ReadWriteCloser, error) {
	live, err := v.Live(ctx, uuid)
	tree, unparsed := parseXML(live)
	if err = cmp.Or(err, unparsed); err != nil {
		return nil, err
	}
	const what = "connect to the display"
	display := tree.FindElement("domain/devices/graphics[@type='vnc']")
	if path := attr(child(display, "listen"), "socket"); path != "" {
		fd, err := duplex.Connect(path)
		if err != nil {
			return nil, explain(what, err)
		}
		f := os.NewFile(uintptr(fd), path)
		defer func() { _ = f.Close() }()
		return net.FileConn(f)
	}
	if port := attr(display, "port"); port != "" && port != "-1" {
		conn, err := (&net.Dialer{Timeout: v.o.Timeout}).DialContext(ctx, "tcp", net.JoinHostPort(attr(child(display, "listen"), "address"), port))
		return conn, explain(what, err)
	}
	return nil, api.NewError(api.KindUnsupported, "the guest has no VNC display that listens; use its serial console, or add <graphics type='vnc'> with 'virsh edit'")
}
