package shapes

import (
	"io/fs"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
)

func TestEachDefinitionIsAShape(t *testing.T) {
	var names []string
	for _, s := range All() {
		names = append(names, "xml/"+s.Name+".xml")
		dom, err := s.Domain("vm1", "5ec2e700-0000-4000-8000-000000000001")
		require.NoError(t, err)
		for target := range s.Images {
			found := slices.ContainsFunc(dom.Devices.Disks, func(d libvirtxml.DomainDisk) bool { return d.Target.Dev == target })
			assert.True(t, found, "%s has no disk %s", s.Name, target)
		}
	}
	definitions, err := fs.Glob(files, "xml/*.xml")
	require.NoError(t, err)
	assert.ElementsMatch(t, definitions, names)
}

func TestChangesOfSettings(t *testing.T) {
	const vda, vdb = `<disk><driver cache='none'/><target dev='vda'/></disk>`, `<disk><target dev='vdb'/></disk>`
	before, err := ParseSettings(`<domain><vcpu>1</vcpu><os><boot dev='hd'/><boot dev='fd'/></os><devices>` + vda + vdb + `</devices></domain>`)
	require.NoError(t, err)
	after, err := ParseSettings(`<domain><vcpu current='1'>2</vcpu><os><boot dev='hd'/></os><devices>` + vdb + vda + `</devices></domain>`)
	require.NoError(t, err)
	assert.Equal(t, []string{`-os/boot[2] ""`, `-os/boot[2]/@dev "fd"`, `~vcpu "1" to "2"`, `+vcpu/@current "1"`}, before.Changes(after, ""))
	assert.Equal(t, []string{`+vcpu/@current "1"`}, before.Changes(after, ".os/boot|~vcpu"))
}

func TestGuestCommandsComeFromTheAPI(t *testing.T) {
	kinds, err := GuestCommands("../../docs/openapi.yaml")
	require.NoError(t, err)
	assert.Subset(t, kinds, []string{api.KindGuestReboot, api.KindSnapshotRevert, api.KindBackupPolicySet})
	assert.NotContains(t, kinds, api.KindVolumeCreate)
}
