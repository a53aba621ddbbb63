package domainedit

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/domain"
)

const (
	oldUUID = "11111111-2222-4333-8444-000000000001"
	newUUID = "11111111-2222-4333-8444-000000000002"
)

func derived(name, body string) (string, error) {
	doc, err := Definition([]byte("<domain><name>old</name><uuid>"+oldUUID+"</uuid>"+body+"</domain>"), Guest{
		Name: name, UUID: newUUID, Disks: map[string]Disk{"vda": {Device: "/dev/vg/new", Format: "qcow2"}},
	})
	return strings.ReplaceAll(string(doc), `"`, "'"), err
}

func devices(xml string) string { return "<devices>" + xml + "</devices>" }

func TestDefinition(t *testing.T) {
	for body, want := range map[string]string{
		"<genid>" + oldUUID + "</genid><hwuuid>" + oldUUID + "</hwuuid>":                               "<genid/></domain>",
		"<sysinfo><system><entry name='uuid'>" + oldUUID + "</entry></system></sysinfo>":               newUUID + "</entry>",
		"<metadata><v:grant xmlns:v='urn:virtlvm:1'/><a:b xmlns:a='urn:a'/></metadata><future x='1'/>": "<metadata><a:b xmlns:a='urn:a'/></metadata><future x='1'/>",
		"<os><nvram template='/t'>/old/old_VARS.fd</nvram></os>":                                       "<nvram template='/t'>/old/new_VARS.fd<",
		"<os><nvram type='file'><source file='/n/older.fd'/></nvram></os>":                             "'/n/new_older.fd'",

		devices("<tpm><backend type='emulator'><source type='dir' path='/s'/></backend></tpm>"):    "<backend type='emulator'/>",
		devices("<graphics type='vnc' port='5901' autoport='no' passwd='p'/>"):                     "<graphics type='vnc' autoport='yes' passwd='p'/>",
		devices("<vsock><cid auto='no' address='3'/></vsock>"):                                     "<cid auto='yes'/>",
		devices("<serial type='file'><source path='/l/old.log'/><log file='/dev/null'/></serial>"): "'/l/new.log'/><log file='/dev/null'/>",
		devices("<channel type='unix'><source mode='bind' path='/run/agent'/></channel>"):          "'/run/new_agent'",
		devices("<disk device='cdrom'><source file='/old.iso'/><target dev='hdc'/></disk>"):        "'/old.iso'",

		devices("<interface><target dev='t'/><virtualport><parameters interfaceid='1'/></virtualport></interface>"): "<interface><virtualport><parameters/>",

		devices("<disk type='volume'><source pool='p' volume='v'><encryption format='luks'/></source><backingStore/><target dev='vda'/></disk>"): "" +
			"<disk type='block'><source dev='/dev/vg/new'><encryption format='luks'/></source><target dev='vda'/><driver type='qcow2' cache='none' io='native'/>",
	} {
		doc, err := derived("new", body)
		require.NoError(t, err, body)
		assert.Contains(t, doc, want)
		assert.NotContains(t, doc, oldUUID)
	}
}

func TestMACAddresses(t *testing.T) {
	nic := func(last string) string { return "<interface><mac address='52:54:00:00:00:" + last + "'/></interface>" }
	doc, err := derived("new", devices(nic("01")+nic("01")+nic("02")))
	require.NoError(t, err)
	macs := regexp.MustCompile(`52:54:00(:\w\w){3}`).FindAllString(doc, -1)
	require.Len(t, macs, 3)
	assert.Equal(t, macs[0], macs[1])
	assert.NotEqual(t, macs[0], macs[2])
	assert.NotContains(t, doc, "52:54:00:00:00")
}

func TestSharedStateIsRefused(t *testing.T) {
	for _, body := range []string{
		devices("<disk type='network'><source protocol='rbd' name='a/b'/><target dev='vdb'/></disk>"),
		devices("<memory model='nvdimm'><source><path>/m</path></source></memory>"),
		devices("<tpm><backend type='passthrough'/></tpm>"),
		devices("<hostdev type='scsi'/>"),
		"<os><nvram type='block'><source dev='/dev/sdb'/></nvram></os>",
		"<os><loader type='pflash'>/OVMF.fd</loader></os>",
	} {
		_, err := derived("new", body)
		assert.ErrorContains(t, err, "both guests would", body)
	}
}

func TestNames(t *testing.T) {
	for _, name := range []string{"", "a/b", "..", "-a", "a\n", "a ", "\xff", strings.Repeat("a", 201)} {
		_, err := derived(name, "")
		require.ErrorContains(t, err, "invalid guest name")
	}
	const name = "<ü> & 'b'"
	doc, err := derived(name, "")
	require.NoError(t, err)
	parsed, err := domain.Parse([]byte(doc))
	require.NoError(t, err)
	assert.Equal(t, name, parsed.Name)
}
