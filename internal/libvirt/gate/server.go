package gate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// idleTimeout ends a connection without calls. The driver connects anew for each operation.
const idleTimeout = time.Minute

// Serve answers the lock driver until the listener is closed, and then finishes the operations in progress.
func (g *Gate) Serve(ctx context.Context, listener net.Listener) error {
	defer g.open.Wait()
	for {
		conn, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("cannot accept a connection from libvirt: %w", err)
		}
		g.open.Go(func() {
			defer conn.Close()
			if err := g.serveConnection(ctx, conn); err != nil && !errors.Is(err, io.EOF) {
				g.Log.Warn("a connection from libvirt has failed", "err", err)
			}
		})
	}
}

func (g *Gate) serveConnection(ctx context.Context, conn net.Conn) error {
	op := operation{gate: g}
	reader := bufio.NewReader(conn)
	for {
		if err := conn.SetReadDeadline(time.Now().Add(idleTimeout)); err != nil {
			return err
		}
		call, body, err := readMessage(reader)
		if err != nil {
			return err
		}
		if err := writeReply(conn, call, op.answer(ctx, call, body)); err != nil {
			if op.acquired { // libvirt has exited, and has not resumed the guest
				g.Release(op.guest)
			}
			return err
		}
		if call.Procedure == procRestrict {
			return nil // QEMU inherits this connection, and never uses it
		}
	}
}

// operation is one connection: a launch, or a resume or pause with a call for each disk, or one image.
type operation struct {
	gate     *Gate
	guest    Guest
	domainID uint32
	acquired bool
	released bool
}

func (op *operation) answer(ctx context.Context, call header, body []byte) error {
	if call.Program != lockProgram || call.Version != lockVersion {
		return fmt.Errorf("the gate does not support version %d of libvirt's program %#x; upgrade virtlvm", call.Version, call.Program)
	}
	switch call.Procedure {
	case procProbe, procCreateLockspace: // libvirt would not start without its configured lockspaces
		return nil
	case procRegister:
		return op.register(ctx, body)
	case procRestrict:
		op.gate.Launched(op.guest)
		return nil
	case procAcquire:
		return op.acquire(ctx, body)
	case procRelease:
		op.release()
		return nil
	}
	return fmt.Errorf("the gate does not support procedure %d of libvirt's lock driver; upgrade virtlvm", call.Procedure)
}

// register already decides a resume or pause that the wrapper names. No further call follows for a guest without a writable
// local disk, although that can have its NVRAM or another device on a volume.
func (op *operation) register(ctx context.Context, body []byte) error {
	guest, domainID, err := decodeGuest(body)
	*op = operation{gate: op.gate, guest: guest, domainID: domainID}
	if err != nil {
		return err
	}

	switch domainID {
	case idResume:
		return op.admit(ctx, Image{})
	case idPause:
		op.release()
	}
	return nil
}

func (op *operation) release() {
	if !op.released {
		op.gate.Release(op.guest)
	}
	op.released = true
}

// acquire decides only the first image. Further ones are the other disks of the same resume.
func (op *operation) acquire(ctx context.Context, body []byte) error {
	if op.guest.UUID == "" {
		return errors.New("the lock driver has not named a guest")
	}
	image, err := decodeImage(body)
	if err != nil || op.acquired {
		return err
	}
	image.Bitmap = op.domainID == idCheckpointDelete
	image.Commit = op.domainID == idCommit
	return op.admit(ctx, image)
}

func (op *operation) admit(ctx context.Context, image Image) error {
	err := op.gate.Acquire(ctx, op.guest, image)
	op.acquired = err == nil
	return err
}

// Dismiss closes each connection to a socket that the gate does not serve, so that its client does not wait for ever.
func Dismiss(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		_ = conn.Close() // nothing was written
	}
}

// Probe reports whether the gate answers on a socket, as opposed to virtlockd.
func Probe(ctx context.Context, socket string) (ours bool, err error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", socket)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // the read reports it
	defer stop()
	if err := writeMessage(conn, header{Program: lockProgram, Version: lockVersion, Procedure: procProbe}, nil); err != nil {
		return false, err
	}
	reply, _, err := readMessage(conn)
	if err != nil {
		return false, fmt.Errorf("%s does not answer: %w", socket, errors.Join(ctx.Err(), err))
	}
	return reply.Status != statusError, nil
}
