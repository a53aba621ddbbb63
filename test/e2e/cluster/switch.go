package cluster

import (
	"bytes"
	"fmt"
	"net"
)

// macPrefix begins the address of each host on the shared network. The last byte is the host's ID.
const macPrefix = "\x52\x54\x00\xe2\xe1"

// frameSwitch connects any number of machines. QEMU sends each Ethernet frame as one UDP datagram.
type frameSwitch struct {
	conn *net.UDPConn
}

func newSwitch() (*frameSwitch, error) {
	conn, err := net.ListenUDP("udp4", loopback(0))
	if err != nil {
		return nil, fmt.Errorf("cannot start the network switch: %w", err)
	}
	_ = conn.SetReadBuffer(4 << 20) // a smaller buffer only drops more frames during a migration
	return &frameSwitch{conn: conn}, nil
}

func loopback(port int) *net.UDPAddr { return &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

func (s *frameSwitch) port() int { return s.conn.LocalAddr().(*net.UDPAddr).Port }

// Close stops the switch.
func (s *frameSwitch) Close() error { return s.conn.Close() }

// forward delivers frames until Close. ports are those of the machines, in the order of their IDs. A frame that is
// addressed to no particular machine goes to all but its sender.
func (s *frameSwitch) forward(ports []int) {
	frame := make([]byte, 64<<10)
	for {
		n, from, err := s.conn.ReadFromUDP(frame)
		if err != nil {
			return
		}
		rest, unicast := bytes.CutPrefix(frame[:n], []byte(macPrefix))
		for i, port := range ports {
			if port != from.Port && (!unicast || bytes.HasPrefix(rest, []byte{byte(i + 1)})) {
				_, _ = s.conn.WriteToUDP(frame[:n], loopback(port)) // a network may lose frames
			}
		}
	}
}
