package hosts

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const (
	pciAddress = `<address type='pci' domain='0x0000' bus='0x3b' slot='0x00' function='0x1'/>`
	pciDevice  = `<hostdev mode='subsystem' type='pci'><source>` + pciAddress + `</source></hostdev>`
	usbDevice  = `<hostdev mode='subsystem' type='usb'><source><address bus='1' device='2'/></source></hostdev>`
)

// evaluateForReal replaces the stand-in with which the supervisor of a simulated host finds that every guest fits.
func evaluateForReal(r *rig.Rig, h *cluster.Host) {
	r.SetMemory(h, 1024)
	h.Node().Supervisor.Evaluate = h.Node().Deps().Placement().Evaluate
}

// plug gives a host one PCI and one USB device of a product.
func plug(r *rig.Rig, h *cluster.Host, product string) {
	evaluateForReal(r, h)
	r.PutFile(h, "/sys/bus/pci/devices/0000:3b:00.1/vendor", "0x8086\n")
	r.PutFile(h, "/sys/bus/pci/devices/0000:3b:00.1/device", "0x"+product+"\n")
	r.PutFile(h, "/sys/bus/usb/devices/1-1/uevent", "MAJOR=189\nDEVNAME=bus/usb/001/002\nPRODUCT=8086/"+product+"/100\n")
	r.PutFile(h, "/dev/bus/usb/001/002", "")
}

// addDevice gives vm1 a device in place of its TPM, which a simulated host could not provide.
func addDevice(r *rig.Rig, device string) {
	r.DefineOn(r.A, regexp.MustCompile(`(?s)<tpm .*</tpm>`).ReplaceAll([]byte(r.DefinitionOf(r.A, "vm1")), []byte(device)))
	r.Sync()
}

// withDevice runs vm1 with a device and automatic restart on kvm-a. The other hosts have another product at its address.
func withDevice(t *testing.T, device string) (*rig.Rig, *cluster.Host) {
	r, c := rig.NewRegistered(t)
	plug(r, r.A, "1521")
	plug(r, r.B, "2031")
	plug(r, c, "2031")
	addDevice(r, device)
	r.StartOn(r.A)
	r.SucceedsOn(r.A, api.KindHAEnable, api.HAArgs{Guest: "vm1"})
	r.Sync()
	return r, c
}

func TestRestartNeedsTheSameDevice(t *testing.T) {
	suite.Ordinary(t)
	for name, device := range map[string]string{
		"PCI":          pciDevice,
		"SR-IOV":       `<interface type='hostdev'><mac address='52:54:00:00:00:09'/><source>` + pciAddress + `</source></interface>`,
		"USB":          usbDevice,
		"optional USB": strings.Replace(usbDevice, "<source>", "<source startupPolicy='optional'>", 1),
		"USB product":  `<hostdev mode='subsystem' type='usb'><source><vendor id='0x8086'/><product id='0x1521'/></source></hostdev>`,
	} {
		t.Run(name, func(t *testing.T) {
			r, c := withDevice(t, device)
			assert.Equal(t, "unprotected", r.HAStatus(r.B).HA.State)
			plug(r, c, "1521")
			assert.Equal(t, "protected", r.HAStatus(r.B).HA.State)

			plug(r, c, "2031")
			r.A.PowerCut()
			r.Supervise(6 * time.Minute)
			require.True(t, r.RunningHost() == nil, "it has been restarted")
			plug(r, c, "1521")
			assert.Equal(t, c, r.Restarted())
		})
	}
}

func TestNamedHostRestartsWithAnotherDevice(t *testing.T) {
	suite.Ordinary(t)
	r, _ := withDevice(t, pciDevice)
	const refusal = "its PCI device 0000:3b:00.1 is 8086:2031, but the guest has used 8086:1521; " +
		"if the guest may use what kvm-b has there, run 'virtlvm ha enable vm1 --hosts kvm-a,kvm-b'"
	assert.Contains(t, r.HAStatus(r.B).HA.Detail, refusal)

	r.A.PowerCut()
	r.Supervise(6 * time.Minute)
	assert.Contains(t, rig.ProblemsOf(r.B), refusal)
	r.SucceedsOn(r.B, api.KindHAEnable, api.HAArgs{Guest: "vm1", Hosts: &[]string{"kvm-a", "kvm-b"}})
	assert.Equal(t, r.B, r.Restarted())
	r.Sync()
	assert.Equal(t, map[string]string{"PCI device 0000:3b:00.1": "8086:2031"}, r.Registration(r.B).Devices)
}

func TestUnknownDeviceMatchesNothing(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewWithHA(t, api.HAArgs{})
	plug(r, r.B, "1521")
	plug(r, c, "1521")
	addDevice(r, pciDevice)
	assert.Contains(t, r.HAStatus(r.B).HA.Detail, "has not been recorded")

	r.A.PowerCut()
	r.Supervise(6 * time.Minute)
	assert.Contains(t, rig.ProblemsOf(r.B), "has not been recorded")
	assert.True(t, r.RunningHost() == nil, "it has been restarted")
}

func TestRenumberedUSBDeviceIsRefusedOnTheSameHost(t *testing.T) {
	suite.Ordinary(t)
	r, _ := withDevice(t, usbDevice)
	require.NoError(t, os.RemoveAll(r.A.Dir+"/sys/bus/usb"))
	r.DefineOn(r.A, []byte(strings.Replace(r.DefinitionOf(r.A, "vm1"), ">50<", ">60<", 1)))
	r.Sync()
	assert.Equal(t, map[string]string{"USB device 001/002": "8086:1521"}, r.Registration(r.A).Devices, "it is only unplugged")

	r.A.PowerCut()
	r.A.Boot()
	plug(r, r.A, "2031")
	r.Sync()
	r.Supervise(6 * time.Minute)
	assert.Contains(t, rig.ProblemsOf(r.A), "but the guest has used 8086:1521")
	assert.True(t, r.RunningHost() == nil, "it has been restarted")
}
