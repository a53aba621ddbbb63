package parse

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// addressingOf reads "IPS|GATEWAYS|DNS".
func addressingOf(text string) api.Addressing {
	parts := strings.Split(text+"||", "|")
	return api.Addressing{IPs: strings.Fields(parts[0]), Gateways: strings.Fields(parts[1]), DNS: strings.Fields(parts[2])}
}

func TestAddressesGoToTheirInterfaces(t *testing.T) {
	subnets, servers, err := Addressing(addressingOf("DHCP 2001:DB8::5/64 10.0.0.0/31|10.0.0.1 fe80::1|9.9.9.9 2620:fe::fe"))
	require.NoError(t, err)
	assert.Equal(t, "[{0 invalid Prefix invalid IP} {0 2001:db8::5/64 fe80::1} {1 10.0.0.0/31 10.0.0.1}]", fmt.Sprint(subnets))
	assert.Equal(t, "[9.9.9.9 2620:fe::fe]", fmt.Sprint(servers))
}

func TestBadAddresses(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.5":                      "as in 10.0.0.5/24",
		"2001:db8::5":                   "as in 2001:db8::5/64",
		"10.0.0.5/255.255.255.0":        "specify an address such as",
		"10.0.0.5/33":                   "specify an address such as",
		"10.0.0.5/0":                    "specify an address such as",
		"010.0.0.5/24":                  "specify an address such as",
		"::ffff:10.0.0.5/120":           "specify an address such as",
		"10.0.0.0/24":                   "no machine",
		"10.0.0.255/24":                 "no machine",
		"127.0.0.2/8":                   "no machine",
		"224.0.0.5/24":                  "no machine",
		"10.0.0.5/24 10.0.0.5/16":       "twice",
		"|10.0.0.1":                     "require --ip",
		"||10.0.0.1":                    "require --ip",
		"10.0.0.5/24|10.0.0.1/24":       "without a prefix",
		"10.0.0.5/24|10.0.1.1":          "network of any --ip",
		"10.0.0.5/24|10.0.0.255":        "network of any --ip",
		"10.0.0.5/24|fe80::1":           "network of any --ip",
		"dhcp|10.0.0.1":                 "network of any --ip",
		"10.0.0.5/24|10.0.0.5":          "both the guest and its gateway",
		"10.0.0.5/24|10.0.0.1 10.0.0.2": "at most one",
		"10.0.0.5/24||dns.example.com":  "invalid --dns",
		"10.0.0.5/24||fe80::1%eth0":     "invalid --dns",
	} {
		_, _, err := Addressing(addressingOf(text))
		assert.ErrorContains(t, err, want, text)
	}
}

func TestNextAddressing(t *testing.T) {
	first := addressingOf("10.0.0.255/16 dhcp 2001:db8::9/64")
	next, err := NextAddressing(first)
	require.NoError(t, err)
	assert.Equal(t, []string{"10.0.1.0/16", "dhcp", "2001:db8::a/64"}, next.IPs)
	assert.Equal(t, "10.0.0.255/16", first.IPs[0])

	for text, want := range map[string]string{
		"10.0.0.254/24": "no machine", "10.0.0.5/32": "no address after", "10.0.0.5/24|10.0.0.6": "both the guest and its gateway",
	} {
		_, err := NextAddressing(addressingOf(text))
		assert.ErrorContains(t, err, want, text)
	}
}
