package cluster

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSwitch(t *testing.T) {
	s, err := newSwitch()
	require.NoError(t, err)
	defer s.Close()
	machines, ports := make([]*net.UDPConn, 3), make([]int, 3)
	for i := range machines {
		machines[i], err = net.ListenUDP("udp4", loopback(0))
		require.NoError(t, err)
		t.Cleanup(func() { machines[i].Close() })
		ports[i] = machines[i].LocalAddr().(*net.UDPAddr).Port
	}
	go s.forward(ports)
	// Frames keep their order, so a misdirected one fails a later step.
	send := func(from int, frame string, receivers ...int) {
		t.Helper()
		_, err := machines[from-1].WriteToUDP([]byte(frame), loopback(s.port()))
		require.NoError(t, err)
		for _, id := range receivers {
			got := make([]byte, 100)
			require.NoError(t, machines[id-1].SetReadDeadline(time.Now().Add(time.Minute)))
			n, err := machines[id-1].Read(got)
			require.NoError(t, err)
			require.Equal(t, frame, string(got[:n]))
		}
	}
	const broadcast = "\xff\xff\xff\xff\xff\xff"
	send(1, broadcast+"first", 2, 3)
	send(2, macPrefix+"\x03only 3", 3)
	send(3, broadcast+"second", 1, 2)
	require.NoError(t, machines[1].Close())
	send(1, macPrefix+"\x02lost")
	send(1, broadcast+"third", 3)
	send(3, macPrefix+"\x01only 1", 1)
}

func TestHolderServesAttachedHosts(t *testing.T) {
	opts := Options{Dir: t.TempDir()}
	ctx, cancel := context.WithCancel(t.Context())
	held := make(chan error)
	holder := newCluster(opts)
	go func() { held <- holder.Hold(ctx) }()

	opts.ThirdHost = true
	c := newCluster(opts)
	c.A.attached = true
	require.NoError(t, Eventually(ctx, time.Minute, func() error { return c.A.askHolder(ctx, "exists") }))
	require.Error(t, c.C.askHolder(ctx, "exists"), "the holder has two hosts")
	require.False(t, c.A.Running())
	require.NoError(t, c.A.Kill())
	cancel()
	require.NoError(t, <-held)
}
