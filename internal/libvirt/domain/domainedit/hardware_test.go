package domainedit

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func guestWith(machine string, devices ...string) []byte {
	const format = `<domain><os><type machine="%s">hvm</type></os><features><acpi/></features><devices>%s</devices></domain>`
	return fmt.Appendf(nil, format, machine, strings.Join(devices, ""))
}

func diskOn(target, bus, children string) string {
	return fmt.Sprintf(`<disk device="disk"><source dev="/dev/v/%s"/><target dev="%[1]s" bus="%s"/>%s</disk>`, target, bus, children)
}

// disksOn fills the first units or targets of controller 0.
func disksOn(bus, key string, n int) (all string) {
	for i := range n {
		all += diskOn(TargetPrefix(bus)+string(rune('a'+i)), bus, fmt.Sprintf(`<address type="drive" %s="%d"/>`, key, i))
	}
	return all
}

func scsiController(model string) string {
	return `<controller type="scsi" index="0" model="` + model + `"/>`
}

func onPort(n int) string { return fmt.Sprintf(`<address type="pci" bus="0x%02x" slot="0x00"/>`, n) }

const threePorts = `<controller type="pci" index="0" model="pcie-root"/><controller type="pci" index="1" model="pcie-root-port"/>` +
	`<controller type="pci" index="2" model="pcie-root-port"/><controller type="pci" index="3" model="pcie-root-port"/>`

func hardwareOf(t *testing.T, status, definition []byte) *Hardware {
	h, err := ReadHardware(status, definition)
	require.NoError(t, err)
	return h
}

func TestNewDisksFollowTheGuest(t *testing.T) {
	scsi := func(model string, controller, target, unit int, added bool) Slot {
		return Slot{SCSI, model, Address{Type: SCSI, Controller: controller, Target: target, Unit: unit}, added}
	}
	for name, c := range map[string]struct {
		devices, target string
		want            Slot
	}{
		"no disk":         {"", "", Slot{Bus: Virtio}},
		"SATA":            {disksOn(SATA, "unit", 1), "", Slot{Bus: SATA, Address: Address{Type: SATA, Unit: 1}}},
		"SATA and virtio": {disksOn(SATA, "unit", 1) + diskOn("vda", Virtio, ""), "", Slot{Bus: Virtio}},
		"seventh SATA": {
			disksOn(SATA, "unit", 6) + `<controller type="sata" index="0"/>`, "", Slot{Bus: SATA, Address: Address{Type: SATA, Controller: 1}},
		},
		"IDE":                {disksOn(IDE, "unit", 2), "", Slot{Bus: IDE, Address: Address{Type: IDE, Bus: 1}}},
		"sd beside IDE":      {disksOn(IDE, "unit", 1), "sda", Slot{Bus: SATA, Address: Address{Type: SATA}}},
		"sd beside virtio":   {diskOn("vda", Virtio, ""), "sda", scsi(virtioSCSI, 0, 0, 0, true)},
		"eighth virtio-scsi": {disksOn(SCSI, "unit", 7) + scsiController(virtioSCSI), "", scsi(virtioSCSI, 0, 0, 7, false)},
		"eighth LSI":         {disksOn(SCSI, "unit", 7) + scsiController("lsilogic"), "", scsi("lsilogic", 1, 0, 0, true)},
		"PVSCSI":             {disksOn(SCSI, "target", 2) + scsiController("vmpvscsi"), "", scsi("vmpvscsi", 0, 2, 0, false)},
		"transitional": {
			strings.Replace(diskOn("vda", Virtio, ""), "<disk", `<disk model="virtio-transitional"`, 1), "",
			Slot{Bus: Virtio, Model: "virtio-transitional"},
		},
	} {
		h := hardwareOf(t, nil, guestWith("pc", c.devices))
		bus := h.DiskBus(c.target)
		if c.target == "" {
			c.target = FreeTarget(bus, h.HasDrive)
		}
		got, err := h.Place(c.target, bus)
		require.NoError(t, err, name)
		assert.Equal(t, c.want, got, name)
	}
	for bus, want := range map[string]string{IDE: "no IDE controller", USB: "no USB controller"} {
		_, err := hardwareOf(t, nil, guestWith("q35", `<controller type="usb" model="none"/>`)).Place("hda", bus)
		assert.ErrorContains(t, err, want)
	}
}

func TestCDDrivesAndInterfacesFollowTheGuest(t *testing.T) {
	scsiCD := `<disk device="cdrom"><target dev="sdz" bus="scsi"/></disk>`
	for _, c := range []struct{ machine, devices, bus, model string }{
		{"pc", diskOn("vda", Virtio, ""), IDE, Virtio},
		{"pc", diskOn("hda", IDE, ""), IDE, "e1000"},
		{"q35", diskOn("sda", SATA, ""), SATA, "e1000e"},
		{"q35", disksOn(SCSI, "unit", 1) + scsiController(virtioSCSI) + scsiCD, SCSI, Virtio},
		{"q35", `<interface><model type="rtl8139"/></interface>`, SATA, "rtl8139"},
	} {
		h := hardwareOf(t, nil, guestWith(c.machine, c.devices))
		assert.Equal(t, []string{c.bus, c.model}, []string{h.CDBus(), h.InterfaceModel()}, c.devices)
	}
}

func TestHotplugNeedsAPortThatIsFreeInBoth(t *testing.T) {
	live := guestWith("q35", threePorts, diskOn("vda", Virtio, onPort(1)))
	h := hardwareOf(t, live, guestWith("q35", threePorts, diskOn("vdb", Virtio, onPort(2))))
	assert.Equal(t, Address{Type: pci, Bus: 1}, h.PCIAddress("vda", ""), "it keeps its address")
	assert.Equal(t, Address{Type: pci, Bus: 3}, h.PCIAddress("vdc", ""))
	assert.Zero(t, h.PCIAddress("vdd", ""))
	require.NoError(t, h.CheckHotplug(Slot{Bus: Virtio}))
	require.ErrorContains(t, h.CheckHotplug(Slot{Bus: SATA}), "SATA bus does not support")

	full := guestWith("q35", threePorts, diskOn("vda", Virtio, onPort(1)), diskOn("vdb", Virtio, onPort(2)), diskOn("vdc", Virtio, onPort(3)))
	require.ErrorContains(t, hardwareOf(t, full, nil).CheckHotplug(Slot{Bus: SCSI, Model: virtioSCSI}), "no free PCI slot")
	old := guestWith("pc", `<controller type="pci" index="0" model="pci-root"/>`, diskOn("vda", Virtio, ""))
	require.ErrorContains(t, hardwareOf(t, []byte(strings.Replace(string(old), "<acpi/>", "", 1)), nil).CheckUnplug("vda"), "without ACPI")
}

func TestLiveInterfacesAreRecognized(t *testing.T) {
	nic := func(mac, bridge, address string) string {
		return fmt.Sprintf(`<interface type="bridge"><mac address="%s"/><source bridge="%s"/>%s</interface>`, mac, bridge, address)
	}
	live := guestWith("q35", nic("a", "br0", onPort(1)), nic("b", "br0", onPort(2)), nic("c", "br1", onPort(3)), nic("d", "br2", onPort(4)))
	defined := guestWith("q35", nic("x", "br9", onPort(2)), nic("a", "br0", ""), nic("y", "br1", onPort(5)), nic("z", "br3", ""))
	paired, others := hardwareOf(t, live, defined).LiveInterfaces()
	assert.Equal(t, map[string]api.GuestInterface{
		"a": {MAC: "a", Network: "br0"}, "x": {MAC: "b", Network: "br0"}, "y": {MAC: "c", Network: "br1"},
	}, paired)
	assert.Equal(t, []api.GuestInterface{{MAC: "d", Network: "br2"}}, others)
}

func TestCapturedKeepsPendingChanges(t *testing.T) {
	live := guestWith("pc", diskOn("hda", IDE, ""), disksOn(SCSI, "target", 1), scsiController("vmpvscsi"))
	moved := strings.Replace(diskOn("vda", Virtio, `<boot order="1"/>`), "/v/vda", "/v/hda", 1)
	doc, err := Captured(guestWith("pc", moved, diskOn("vdb", Virtio, ""), `<watchdog model="i6300esb"/>`), live)
	require.NoError(t, err)
	targets, err := WritableDisks(doc)
	require.NoError(t, err)
	assert.ElementsMatch(t, []string{"hda", "sda", "vdb"}, targets)
	assert.Regexp(t, `<watchdog.*model="vmpvscsi"`, string(doc))
	s, err := Settings(doc)
	require.NoError(t, err)
	assert.Equal(t, []string{"hda"}, s.Boot)
}

func TestEditOfAGuestWithHeadroom(t *testing.T) {
	const guest = `<domain><maxMemory unit="MiB">256</maxMemory><memory unit="MiB">64</memory><currentMemory unit="MiB">48</currentMemory>` +
		`<vcpu current="1">2</vcpu><cpu><numa><cell id="0" cpus="0-1" memory="64" unit="MiB"/></numa></cpu></domain>`
	for want, e := range map[string]Edit{
		`<vcpu>2<`: {CPUs: 2}, `cpus="0-3"`: {CPUs: 4}, `>65536</currentMemory>`: {Memory: 64 << 20}, `memory="98304"`: {Memory: 96 << 20},
	} {
		doc, err := e.Apply([]byte(guest))
		require.NoError(t, err)
		assert.Contains(t, string(doc), want)
		pending, err := Differences([]byte("<domstatus>"+guest+"</domstatus>"), doc)
		require.NoError(t, err)
		assert.Len(t, pending, 1, want)
	}
	_, err := (&Edit{Memory: 256 << 20, MaxMemory: 128 << 20}).Apply([]byte(guest))
	require.ErrorContains(t, err, "at least 256M")
}
