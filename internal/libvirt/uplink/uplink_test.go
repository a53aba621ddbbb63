package uplink

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run/runtest"
	"virtlvm/internal/libvirt/domain"
)

// write creates files below /sys/class/net from words of the form PATH or PATH=CONTENT.
func write(t *testing.T, r *Reader, files string) {
	for word := range strings.FieldsSeq(files) {
		name, content, _ := strings.Cut(word, "=")
		path := filepath.Join(r.Root, "sys/class/net", name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(content+"\n"), 0o600))
	}
}

const (
	bridge = "br0/bridge br0/flags=0x1003 br0/carrier=1 br0/lower_vnet0 vnet0/tun_flags vnet0/carrier=1 "
	nics   = "eth0/device eth0/carrier=1 eth1/device eth1/carrier=1 "
	lacp   = "/bonding_slave/ad_actor_oper_port_state="
	bonded = bridge + nics + "br0/lower_bond0.7 bond0.7/carrier=1 bond0.7/lower_bond0 bond0/carrier=1 bond0/lower_eth0 bond0/lower_eth1 "
)

func TestDevices(t *testing.T) {
	up := State{Up: true}
	for name, tt := range map[string]struct {
		files string
		want  State
	}{
		"missing":        {nics, State{}},
		"internal":       {bridge, State{}},
		"plain":          {bridge + nics + "br0/lower_eth0", up},
		"no carrier":     {bridge + nics + "br0/lower_eth0 eth0/carrier=0", State{Down: true, Failed: []string{"eth0"}}},
		"bridge is down": {bridge + nics + "br0/lower_eth0 br0/flags=0x1002", State{Down: true, Failed: []string{"br0"}}},
		"container hides none": {
			bridge + "br0/lower_eth0 eth0/device br0/lower_veth0 veth0/carrier=1",
			State{Down: true, Failed: []string{"eth0"}},
		},
		"VLAN on a bond":      {bonded, up},
		"member without link": {bonded + "eth1/carrier=0", State{Up: true, Failed: []string{"eth1"}}},
		"member fails ARP":    {bonded + "eth1/bonding_slave/mii_status=down", State{Up: true, Failed: []string{"eth1"}}},
		"LACP works":          {bonded + "eth1" + lacp + "63", up},
		"LACP is not in use":  {bonded + "eth1" + lacp + "N/A", up},
		"LACP standby":        {bonded + "eth1" + lacp + "7 eth1/bonding_slave/ad_aggregator_id=2", up},
		"silent LACP partner": {
			bonded + "eth1" + lacp + "71 eth1/bonding_slave/ad_aggregator_id=2",
			State{Up: true, Failed: []string{"eth1"}},
		},
		"no LACP partner":       {bonded + "eth0" + lacp + "79 eth1" + lacp + "71", State{Down: true, Failed: []string{"eth0", "eth1"}}},
		"bond below min_links":  {bonded + "eth1/carrier=0 bond0/carrier=0", State{Down: true, Failed: []string{"eth1", "bond0"}}},
		"both members are down": {bonded + "eth0/carrier=0 eth1/carrier=0", State{Down: true, Failed: []string{"eth0", "eth1"}}},
	} {
		r := &Reader{Root: t.TempDir()}
		write(t, r, tt.files)
		assert.Equal(t, tt.want, r.Of(t.Context(), domain.Link{Name: "br0"}), name)
	}
}

func TestAnUplinkThatVanishesIsDown(t *testing.T) {
	r := &Reader{Root: t.TempDir()}
	write(t, r, bridge+nics+"br0/lower_eth0")
	require.True(t, r.Of(t.Context(), domain.Link{Name: "br0"}).Up)
	require.NoError(t, os.Remove(r.path("br0", "lower_eth0")))
	assert.True(t, r.Of(t.Context(), domain.Link{Name: "br0"}).Down)
}

func TestOpenVSwitch(t *testing.T) {
	runner := runtest.New(t)
	runner.ExpectLine("ovs-vsctl --timeout=2 -- list-ifaces br0").Stdout("eth0\neth1\npatch-int\nvnet0\n")
	r := &Reader{Root: t.TempDir(), Runner: runner}
	write(t, r, nics+"ovs-system/flags br0/flags=0x1002 vnet0/tun_flags eth1/carrier=0")
	assert.Equal(t, State{Up: true, Failed: []string{"eth1"}}, r.Of(t.Context(), domain.Link{Name: "br0"}))
}

func TestVirtualNetworks(t *testing.T) {
	r := &Reader{Root: t.TempDir()}
	write(t, r, bridge+nics+"br0/lower_eth0 eth0/carrier=0")
	dir := r.Root + "/run/libvirt/network/"
	require.NoError(t, os.MkdirAll(dir, 0o700))
	for content, down := range map[string]bool{
		`<forward mode='bridge'/><bridge name='br0'/>`:                                    true,
		`<forward mode='nat'/><bridge name='br0'/>`:                                       false,
		`<forward mode='bridge'><interface dev='eth0'/></forward>`:                        true,
		`<forward mode='bridge'><interface dev='eth0'/><interface dev='eth1'/></forward>`: false,
	} {
		require.NoError(t, os.WriteFile(dir+"lan.xml", []byte("<networkstatus><network>"+content+"</network></networkstatus>"), 0o600))
		assert.Equal(t, down, r.Of(t.Context(), domain.Link{Name: "lan", Network: true}).Down, content)
	}
}
