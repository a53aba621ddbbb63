package guest

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/libvirt/domain/domainedit"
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
	settings, err := domainedit.Settings([]byte(r.DefinitionOf(r.A, guest)))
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

func addressesOn(r *rig.Rig, volume string) (all []api.SeedAddresses) {
	for _, card := range seedOn(r, volume).Addresses() {
		all = append(all, api.SeedAddresses{MAC: card.MAC, Addressing: provision.AddressingOf(card)})
	}
	return all
}

func setAddresses(change api.AddressChange) api.GuestSetArgs {
	return api.GuestSetArgs{Guest: "web", SeedChange: api.SeedChange{AddressChange: change}}
}

func TestGuestSetChangesAddressesWithinTheInstance(t *testing.T) {
	suite.Ordinary(t)
	r := rigWithNetworks(t)
	first := api.Addressing{IPs: []string{"10.0.0.5/24"}, Gateways: []string{"10.0.0.1"}, DNS: []string{"10.0.0.53"}}
	r.Completes(api.KindGuestCreate, addressed(first, "front"))
	created := seedOn(r, "vg_san/web-vdb")

	for _, step := range []struct {
		change api.AddressChange
		want   string
	}{
		{api.AddressChange{IPs: &[]string{"10.0.0.6/24"}}, "10.0.0.6/24, gateway 10.0.0.1, name server 10.0.0.53"},
		{api.AddressChange{DNS: &[]string{"10.0.0.54"}}, "10.0.0.6/24, gateway 10.0.0.1, name server 10.0.0.54"},
		{api.AddressChange{IPs: &[]string{"10.1.0.6/24"}}, "10.1.0.6/24, name server 10.0.0.54"},
		{api.AddressChange{IPs: &[]string{"dhcp"}}, "dhcp"},
		{api.AddressChange{DNS: &[]string{"10.0.0.55"}}, "dhcp, name server 10.0.0.55"},
	} {
		before := seedOn(r, "vg_san/web-vdb")
		assert.Contains(t, r.Completes(api.KindGuestSet, setAddresses(step.change)), "repeats nothing else")
		assert.Equal(t, step.want, addressesOn(r, "vg_san/web-vdb")[0].Summary())
		after := seedOn(r, "vg_san/web-vdb")
		assert.Equal(t, created.Identity, after.Identity)
		assert.NotEqual(t, before.Revisions.Network, after.Revisions.Network)
		assert.Empty(t, after.Revisions.Keys)
		assert.Contains(t, r.Completes(api.KindGuestSet, setAddresses(step.change)), "nothing changed")
	}

	r.Rejects(api.KindGuestSet, setAddresses(api.AddressChange{IPs: &[]string{}}), "must not be empty")
	r.Rejects(api.KindGuestSet, setAddresses(api.AddressChange{IPs: &[]string{"10.0.0.6"}}), "10.0.0.6/24")
	r.Rejects(api.KindGuestSet, setAddresses(api.AddressChange{IPs: &[]string{"dhcp", "dhcp"}}), "no interface")
}

func TestAddressFollowsItsInterface(t *testing.T) {
	suite.Ordinary(t)
	const first, second, changed = "52:54:00:00:00:01", "52:54:00:00:00:02", "52:54:00:aa:00:03"
	on := func(mac, address string) api.SeedAddresses {
		return api.SeedAddresses{MAC: mac, Addressing: api.Addressing{IPs: []string{address}}}
	}
	r := rigWithNetworks(t)
	r.Completes(api.KindGuestCreate, addressed(api.Addressing{IPs: []string{"10.0.0.5/24", "dhcp"}}, "front,mac="+first, "back,mac="+second))
	created := seedOn(r, "vg_san/web-vdb")
	r.Completes(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "web", Name: "before"})

	r.Completes(api.KindGuestSet, api.GuestSetArgs{Guest: "web", Interface: first, Network: "front,mac=" + strings.ToUpper(changed)})
	assert.Equal(t, []api.SeedAddresses{on(changed, "10.0.0.5/24"), on(second, "dhcp")}, addressesOn(r, "vg_san/web-vdb"))

	r.Completes(api.KindSnapshotRevert, api.GuestSnapshotArgs{Guest: "web", Name: "before"})
	assert.Equal(t, []api.SeedAddresses{on(first, "10.0.0.5/24"), on(second, "dhcp")}, addressesOn(r, "vg_san/web-vdb"))

	r.Completes(api.KindGuestSet, api.GuestSetArgs{Guest: "web", RemoveNetworks: []string{first}})
	assert.Equal(t, []api.SeedAddresses{on(second, "dhcp")}, addressesOn(r, "vg_san/web-vdb"))
	assert.Equal(t, created.Identity, seedOn(r, "vg_san/web-vdb").Identity)
}

func TestNewKeyAndRestoredCopyKeepTheInstance(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindGuestCreate, api.GuestCreateArgs{
			Name: "web", PXE: true, VG: "vg_san", Size: 1 << 20, Networks: []string{"default"},
			Addressing: api.Addressing{IPs: []string{"10.0.0.5/24"}},
		})
		created := seedOn(s.Rig, "vg_san/web-vdb")
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "web", SeedChange: api.SeedChange{SSHKeys: &[]string{rig.SSHKey}}})
		withKey := seedOn(s.Rig, "vg_san/web-vdb")
		assert.Equal(t, created.Identity, withKey.Identity)
		assert.NotEmpty(t, withKey.Revisions.Keys)
		assert.Empty(t, withKey.Revisions.Network)

		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "web", Dir: s.Dir})
		s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "web", Dir: s.Dir, Name: "plain"})
		plain := seedOn(s.Rig, "vg_san/plain-vdb")
		assert.Equal(t, created.Identity, plain.Identity)
		assert.Empty(t, plain.NetworkConfig)
		assert.NotEmpty(t, plain.Revisions.Network)

		args := api.BackupRestoreArgs{Guest: "web", Dir: s.Dir, Addressing: api.Addressing{IPs: []string{"10.0.0.6/24"}}}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, args).Error, "require --name")
		args.Name = "next"
		assert.Contains(t, s.Must(api.KindBackupRestore, args).Outcome, "cloud-init gives it 10.0.0.6/24")
		want := api.SeedAddresses{MAC: definedSettings(s.Rig, "next").Interfaces[0].MAC, Addressing: args.Addressing}
		assert.Equal(t, []api.SeedAddresses{want}, addressesOn(s.Rig, "vg_san/next-vdb"))
		assert.Equal(t, withKey, seedOn(s.Rig, "vg_san/web-vdb"))

		userData := "#cloud-config\nvendor_data: {enabled: false}\n"
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "web", SeedChange: api.SeedChange{UserData: &userData}})
		assert.Zero(t, seedOn(s.Rig, "vg_san/web-vdb").Revisions)
		refused := s.Submit("kvm-b", api.KindGuestSet, setAddresses(api.AddressChange{IPs: &[]string{"10.0.0.6/24"}}))
		assert.Contains(t, refused.Error, "turns vendor data off")
	})
}
