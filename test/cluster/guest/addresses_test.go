package guest

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func rigWithNetworks(t *testing.T) *rig.Rig {
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	r.AddTemplate()
	setPlatform(r, nil, func(*platform.Host) {}, "front", "back")
	return r
}

func addressed(addresses api.Addressing, networks ...string) api.GuestCreateArgs {
	return rig.CreateArgs(func(a *api.GuestCreateArgs) {
		a.Addressing = addresses
		a.Networks = networks
	})
}

func seedOn(r *rig.Rig, volume string) seed.Content {
	content, err := seed.Parse(r.Content(volume)[:seed.Size])
	require.NoError(r.T, err)
	return content
}

func definedSettings(r *rig.Rig, guest string) api.GuestSettings {
	settings, err := derive.Settings([]byte(r.DefinitionOf(r.A, guest)))
	require.NoError(r.T, err)
	return settings
}

func TestNewGuestGetsItsAddresses(t *testing.T) {
	suite.Ordinary(t)
	r := rigWithNetworks(t)
	require.NoError(t, os.WriteFile(r.A.Dir+"/etc/resolv.conf", []byte("nameserver 127.0.0.53\nnameserver 192.0.2.53\n"), 0o600))
	addresses := api.Addressing{IPs: []string{"10.0.0.5/24", "10.1.0.5/24", "2001:db8::5/64"}, Gateways: []string{"10.1.0.1", "fe80::1"}}
	r.Rejects(api.KindGuestCreate, addressed(addresses, "front"), "no interface for --ip 10.1.0.5/24")
	r.Rejects(api.KindGuestCreate, addressed(api.Addressing{IPs: []string{"10.0.0.5"}}, "front"), "10.0.0.5/24")

	result := r.Completes(api.KindGuestCreate, addressed(addresses, "front,mac=52:54:00:12:34:56", "back"))
	assert.Contains(t, result, "10.0.0.5/24, 10.1.0.5/24 via 10.1.0.1, 2001:db8::5/64 via fe80::1, name server 192.0.2.53")
	config := seedOn(r, "vg_san/web-vdb").NetworkConfig
	assert.YAMLEq(t, `
version: 1
config:
- {type: physical, name: eth0, mac_address: "52:54:00:12:34:56", subnets: [
   {type: static, address: 10.0.0.5/24}, {type: static6, address: "2001:db8::5/64", gateway: "fe80::1"}]}
- {type: physical, name: eth1, mac_address: "`+definedSettings(r, "web").Interfaces[1].MAC+`", subnets: [
   {type: static, address: 10.1.0.5/24, gateway: 10.1.0.1, dns_nameservers: [192.0.2.53]}]}
`, config)
}

func TestCloneTakesTheOptionsOfCreate(t *testing.T) {
	suite.Ordinary(t)
	r := rigWithNetworks(t)
	r.Completes(api.KindGuestCreate, addressed(api.Addressing{IPs: []string{"10.0.0.5/24"}}, "front", "back"))

	assert.Contains(t, r.Completes(api.KindGuestClone, api.CloneArgs{Guest: "web", Name: "plain", Linked: true}), "it uses DHCP")
	assert.Empty(t, seedOn(r, "vg_san/plain-vdb").NetworkConfig)
	assert.Equal(t, []string{rig.SSHKey}, seedOn(r, "vg_san/plain-vdb").SSHKeys)

	r.Completes(api.KindGuestClone, api.CloneArgs{
		Guest: "web", Name: "next", Linked: true, Networks: []string{"back"}, Tags: []string{"b", "a"},
		SSHKeys: []string{rig.SSHKey + "2"}, Addressing: api.Addressing{IPs: []string{"10.1.0.6/24"}},
	})
	settings := definedSettings(r, "next")
	assert.Equal(t, []string{"a", "b"}, settings.Tags)
	require.Len(t, settings.Interfaces, 1)
	assert.Equal(t, "back", settings.Interfaces[0].Network)
	content := seedOn(r, "vg_san/next-vdb")
	assert.Equal(t, "next", content.Name)
	assert.Equal(t, []string{rig.SSHKey + "2"}, content.SSHKeys)
	assert.Regexp(t, `(?s)`+settings.Interfaces[0].MAC+`.*10\.1\.0\.6/24`, content.NetworkConfig)
	assert.Contains(t, seedOn(r, "vg_san/web-vdb").NetworkConfig, "10.0.0.5/24")

	for message, args := range map[string]api.CloneArgs{
		"no active network":  {Networks: []string{"other"}},
		"cannot be combined": {Networks: []string{"none", "front"}},
		"has no interface":   {Networks: []string{"none"}, Addressing: api.Addressing{IPs: []string{"dhcp"}}},
		"not a public key":   {SSHKeys: []string{"x"}},
		"tag":                {Tags: []string{"a b"}},
	} {
		args.Guest = "web"
		args.Name = "refused"
		r.Rejects(api.KindGuestClone, args, message)
	}
}

func TestCloneGetsASeedThatItsSourceLacks(t *testing.T) {
	suite.Ordinary(t)
	r := rigWithNetworks(t)
	r.CloneSource()
	args := rig.CloneArgs
	args.Networks = []string{"front"}
	args.IPs = []string{"10.0.0.6/24"}
	assert.Contains(t, r.Completes(api.KindGuestClone, args), "vdb is vg_san/new-vdb (cloud-init seed)")
	assert.Contains(t, r.DefinitionOf(r.A, "new"), seed.Serial)
	content := seedOn(r, "vg_san/new-vdb")
	assert.Equal(t, "new", content.Name)
	assert.Contains(t, content.NetworkConfig, definedSettings(r, "new").Interfaces[0].MAC)
}
