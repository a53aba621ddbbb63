package domainedit

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

const editable = `<domain><name>a</name><memory unit="KiB">65536</memory><vcpu>4</vcpu><os><type machine="pc-q35-10.0">hvm</type><boot dev="hd"/></os>` +
	`<cpu><topology sockets="2" cores="2" threads="1"/></cpu><!-- note --><future x="&#10;"/><devices>` +
	`<disk device="disk"><driver type="qcow2" discard="ignore"/><source dev="/dev/v/top"/><backingStore><format type="qcow2"/></backingStore><target dev="vda" bus="virtio"/></disk>` +
	`<interface type="bridge"><mac address="52:54:00:00:00:01"/><source bridge="br0"/><filterref filter="f"/></interface></devices></domain>`

func TestEditChangesOnlyWhatItStates(t *testing.T) {
	nic := api.GuestInterface{MAC: "52:54:00:00:00:01", Network: "br1", VLAN: 5, Trunk: []int{7, 8}}
	e := Edit{
		CPUs: 6, Memory: 1 << 30, Description: new("</x> & y"), CDDrive: "sda", Boot: []string{"cdrom", "disk"}, Interfaces: []Interface{{GuestInterface: nic, Type: "bridge"}},
		CPU: "<cpu mode='custom'><model>EPYC</model></cpu>", Tuning: Tuning{Caches: map[string]int64{"vda": 64 << 20}, Thread: true},
	}
	doc, err := e.Apply([]byte(editable))
	require.NoError(t, err)
	s, err := Settings(doc)
	require.NoError(t, err)
	assert.Equal(t, api.GuestSettings{
		Machine: "pc-q35-10.0",
		CPUs:    6, Memory: 1 << 30, CPU: "EPYC", Boot: []string{"sda", "vda"}, Description: "</x> & y", Interfaces: []api.GuestInterface{nic}, CDDrives: []string{"sda"},
	}, s)
	for _, part := range []string{`sockets="2" cores="3"`, `<!-- note --><future x="&#xA;"/>`, `<filterref`, `discard="ignore" cache="none" io="native" iothread="1"`, "<iothreads>1<"} {
		assert.Contains(t, string(doc), part)
	}
	assert.Equal(t, 2, strings.Count(string(doc), ">67108864<"), "each layer has the cache")
	again, err := e.Apply(doc)
	require.NoError(t, err)
	assert.Equal(t, string(doc), string(again))
	pending, err := Differences([]byte("<domstatus>"+editable+"</domstatus>"), doc)
	require.NoError(t, err)
	assert.Len(t, pending, 8)

	raw, err := WithChains(doc, "a", map[string][]api.Image{"vda": {{Path: "/dev/v/base", Format: "raw"}}})
	require.NoError(t, err)
	raw, err = Finished(raw, knownImages{})
	require.NoError(t, err)
	assert.NotContains(t, string(raw), "metadata_cache", "libvirt refuses it for a raw image")
}

func TestEditRefusesStructuresThatItWouldBreak(t *testing.T) {
	numa := []byte(strings.Replace(editable, "</cpu>", "<numa/></cpu>", 1))
	for _, e := range []Edit{{CPUs: 2}, {Memory: 1 << 30}, {Boot: []string{"cdrom"}}} {
		_, err := e.Apply(numa)
		assert.Equal(t, api.KindBadRequest, api.KindOf(err))
	}
}
