package rpc

import (
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A listener with a backlog of zero takes one connection, and then answers no SYN.
func TestOnlyUnansweredConnectionsAreDropped(t *testing.T) {
	listener, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	defer func() { assert.NoError(t, unix.Close(listener)) }()
	require.NoError(t, unix.Bind(listener, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	require.NoError(t, unix.Listen(listener, 0))
	bound, err := unix.Getsockname(listener)
	require.NoError(t, err)

	var dialer net.Dialer
	address := fmt.Sprintf("127.0.0.1:%d", bound.(*unix.SockaddrInet4).Port)
	established, err := dialer.DialContext(t.Context(), "tcp", address)
	require.NoError(t, err)
	defer established.Close()
	_, err = unix.Poll([]unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}, 10_000)
	require.NoError(t, err)

	failure := make(chan error, 1)
	go func() {
		_, err := dialer.DialContext(t.Context(), "tcp", address)
		failure <- err
	}()
	require.Eventually(t, func() bool {
		assert.NoError(t, New(Options{}).DropUnanswered(t.Context(), os.Getpid()))
		return len(failure) > 0
	}, time.Minute, 10*time.Millisecond)
	require.ErrorIs(t, <-failure, unix.ECONNRESET)

	_, err = established.Write([]byte("still open"))
	assert.NoError(t, err)
}

// connectTo returns both ends of a connection to the first free port of a range.
func connectTo(t *testing.T, first, last int) (client, server net.Conn) {
	for port := first; port <= last; port++ {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			continue
		}
		client, err = new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
		require.NoError(t, err)
		server, err = listener.Accept()
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, errors.Join(client.Close(), server.Close(), listener.Close())) })
		return client, server
	}
	require.FailNow(t, "no port is free")
	return nil, nil
}

func TestStallDelaysOnlyMigrationsAndLosesNothing(t *testing.T) {
	migration, destination := connectTo(t, firstMigrationPort, lastMigrationPort)
	disk, storage := connectTo(t, 20_000, 21_000)
	resume, err := New(Options{}).StallMigration(os.Getpid())
	defer resume()
	if errors.Is(err, unix.EPERM) {
		t.Skip("this user may not filter TCP sockets")
	}
	require.NoError(t, err)

	for _, sender := range []net.Conn{destination, storage} {
		_, err := sender.Write([]byte("x"))
		require.NoError(t, err)
	}
	receive := func(conn net.Conn, patience time.Duration) error {
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(patience)))
		_, err := conn.Read(make([]byte, 1))
		return err
	}
	require.NoError(t, receive(disk, time.Minute))
	require.ErrorIs(t, receive(migration, 100*time.Millisecond), os.ErrDeadlineExceeded)

	resume()
	assert.NoError(t, receive(migration, time.Minute))
}

func TestOnlyTheConnectionsOfAMigrationAreCut(t *testing.T) {
	for instance, want := range map[yankInstance]bool{
		{Type: "migration"}: true,
		{Type: "block-node", Node: "migration-vda-storage"}: true,
		{Type: "block-node", Node: "libvirt-1-storage"}:     false,
		{Type: "chardev", ID: "charmonitor"}:                false,
	} {
		assert.Equal(t, want, instance.servesMigration(), instance)
	}
}
