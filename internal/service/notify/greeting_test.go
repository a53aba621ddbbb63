package notify

import (
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestGreetingIsQualifiedOrAnAddress(t *testing.T) {
	from := func(address string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(address), Port: 1} }
	assert.Equal(t, "kvm-a.example.org", greeting("kvm-a.example.org", from("192.0.2.1")))
	assert.Equal(t, "[192.0.2.1]", greeting("kvm-a", from("192.0.2.1")))
	assert.Equal(t, "[IPv6:2001:db8::1]", greeting("kvm-a", from("2001:db8::1")))
}
