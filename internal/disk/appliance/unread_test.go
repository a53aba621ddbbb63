package appliance

import (
	"slices"
	"strings"
	"testing"

	"github.com/beevik/etree"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// news returns what a changed fixture drops in addition.
func news(t *testing.T, name, content string) (Guest, string) {
	t.Helper()
	g, err := parse(name, content)
	require.NoError(t, err, content)
	added := slices.DeleteFunc(slices.Clone(g.Dropped), func(what string) bool { return slices.Contains(described[name].Dropped, what) })
	return g, strings.Join(added, "; ")
}

// An unknown element or attribute is named wherever it is, except within what is named or harmless as a whole.
func TestUnknownXMLIsNamed(t *testing.T) {
	whole := []string{
		"EulaSection", "Machine", "Property", "Configuration", "DeploymentOptionSection",
		"loader", "emulator", "controller", "serial", "acpi", "script", "smartcard", "commandline",
	}
	for name, dropped := range map[string][]string{
		"vmware.ovf":     {"Item[@configuration='small']", "Item[@bound]", "Item[ResourceType='15']", "Item[ResourceType='1']", "File[@id='f3']"},
		"virtualbox.ovf": nil,
		"ovirt.ovf":      {"Item[Type='smartcard']"},
		"wiki.xml":       {"disk[@device='cdrom']"},
	} {
		doc := etree.NewDocument()
		require.NoError(t, doc.ReadFromString(fixture(t, name)))
		exempt := map[*etree.Element]bool{}
		for _, path := range slices.Concat(whole, dropped) {
			for _, e := range doc.FindElements("//" + path) {
				exempt[e] = true
			}
		}
		for _, e := range doc.FindElements("//*") { // parents come first
			if exempt[e] = exempt[e] || exempt[e.Parent()]; exempt[e] {
				continue
			}
			check := func() {
				content, err := doc.WriteToString()
				require.NoError(t, err)
				_, added := news(t, name, content)
				assert.Contains(t, added, "mystery", "%s in %s", e.GetPath(), name)
				assert.NotContains(t, added, "secret")
			}
			child := e.CreateElement("mystery")
			child.SetText("secret")
			check()
			e.RemoveChild(child)
			e.CreateAttr("mystery", "secret")
			check()
			e.RemoveAttr("mystery")
		}
	}
}

func TestUnknownKeysAndOptionsAreNamed(t *testing.T) {
	for _, device := range []string{"", "scsi0.", "scsi0:2.", "sata0:0.", "ethernet0.", "ethernet9.", "bios.", "sched.cpu."} {
		_, added := news(t, "mail.vmx", fixture(t, "mail.vmx")+device+`Mystery = "0"`)
		assert.Equal(t, "the setting "+device+"Mystery", added)
	}
	for key, value := range map[string]string{
		"agent": "1", "boot": "order=scsi0", "cpu": "", "efidisk0": "", "machine": "pc", "memory": "64", "net0": "e1000", "scsi0": "a:b",
		"smbios1": "", "tpmstate0": "",
	} {
		lines := slices.DeleteFunc(strings.Split(fixture(t, "files.conf"), "\n"), func(l string) bool { return strings.HasPrefix(l, key+":") })
		_, added := news(t, "files.conf", strings.Join(append(lines, key+": "+value+",mystery=0"), "\n"))
		assert.Equal(t, "the option mystery of "+key, added)
	}
}

func TestSettingsAreUsedOrNamed(t *testing.T) {
	const hardwareEnd, lastLine = "</VirtualHardwareSection>", "sockets: 1"
	extra := func(key, value string) string {
		return `<ExtraConfig key="` + key + `" value="` + value + `"/>` + hardwareEnd
	}
	for _, tt := range []struct {
		file, old, new, named string
		used                  func(Guest) bool
	}{
		{"ovirt.ovf", "<BiosType>1", "<BiosType>9", `the value "9" of BiosType`, nil},
		{"ovirt.ovf", `ovf:id="5b1c0b0e"`, `ovf:id="103"`, "", func(g Guest) bool { return g.Windows && g.LocalTime }},
		{"vmware.ovf", `ovf:id="1" vmw:osType="windows2019srv_64Guest"`, `ovf:id="103" vmw:osType="rhel9_64Guest"`, "", func(g Guest) bool {
			return !g.Windows
		}},
		{"vmware.ovf", hardwareEnd, extra("rtc.diffFromUTC", "0"), "", func(g Guest) bool { return !g.LocalTime }},
		{"vmware.ovf", hardwareEnd, extra("cpuid.coresPerSocket", "4"), `the value "4" of cpuid.coresPerSocket`, nil},
		{"vmware.ovf", hardwareEnd, extra("firmware", "bios"), "the second value of firmware", nil},
		{"vmware.ovf", hardwareEnd, extra("mystery", "1"), "the setting mystery", nil},
		{"vmware.ovf", hardwareEnd, extra("tools.syncTime", "FALSE"), "", nil},
		{
			"vmware.ovf", "<vmw:CoresPerSocket>2</vmw:CoresPerSocket></Item>", `</Item><ExtraConfig key="cpuid.coresPerSocket" value="4"/>`, "",
			func(g Guest) bool { return g.Cores == 4 },
		},
		{
			"vmware.ovf", "<r:Connection>Backup", `<Config key="mystery" value="1"/><r:Connection>Backup`,
			"the option mystery of the device 'PCNet32'", nil,
		},
		{"vmware.ovf", "<vmw:CoresPerSocket>", "<r:Limit>500</r:Limit><vmw:CoresPerSocket>", reservations, nil},
		{"mail.vmx", "cpuid.coresPerSocket", "cpuid.coresPerSocket.cookie", "", func(g Guest) bool { return g.Cores == 4 }},
		{
			"mail.vmx", `ethernet0.present`, "ethernet0.vnet = /dev/vmnet1\nethernet0.connectionType = custom\nethernet0.present", "",
			func(g Guest) bool { return g.NICs[0].Private && g.NICs[0].Network == "DMZ" },
		},
		{"mail.vmx", "memSize", "firmware = uefi\nmemSize", `the value "uefi" of firmware`, nil},
		{"mail.vmx", `scsi0:3.present = "FALSE"`, `scsi0:3.present = "maybe"`, `the value "maybe" of scsi0:3.present`, nil},
		{"mail.vmx", "memSize", "scsi0:2.mode = independent-persistent\nmemSize", `the value "independent-persistent" of scsi0:2.mode`, nil},
		{"mail.vmx", `"sata0:0"`, `"sata0:5"`, "the boot device sata0:5", nil},
		{"files.conf", lastLine, "bios: ovmf # since 2021", `the value "ovmf # since 2021" of bios`, nil},
		{"files.conf", lastLine, "protection: 1", "", func(g Guest) bool { return g.Protected }},
		{"files.conf", lastLine, "machine: q35,viommu=intel", "the option viommu of machine", func(g Guest) bool {
			return g.Q35 && !g.I440FX && g.Disks[2].Serial == "QM00015"
		}},
		{"files.conf", lastLine, "cpu: host,flags=+aes", "the CPU model host (see --cpu); the option flags of cpu", nil},
		{"files.conf", lastLine, "kvm: 0\nballoon: 0", "the setting balloon; the setting kvm", nil},
		{
			"files.conf", lastLine, "ide0: fast:vm-204-cloudinit,media=cdrom",
			"the cloud-init drive ide0, from which the guest may take its network configuration", nil,
		},
		{"files.conf", "agent: 1", "agent: 1,freeze-fs-on-backup=0", "the option freeze-fs-on-backup of agent", nil},
		{"files.conf", "discard=on", "discard=sometimes", "the option discard of scsi0", nil},
		{"files.conf", "backup=0", "backup=never", `the value "never" of backup of sata1`, nil},
		{"files.conf", "order=ide2;scsi0", "order=hostpci0;scsi3;net0", "the boot device hostpci0; " + lateNetworkBoot, func(g Guest) bool {
			return g.Disks[1].Boot
		}},
		{"files.conf", "order=ide2;scsi0", "nc\nbootdisk: sata1", "", func(g Guest) bool { return g.NICs[0].Boot && g.Disks[2].Boot }},
		{"wiki.xml", `bus="scsi"/>`, `bus="scsi"/><address type="drive" unit="3"/>`, "", func(g Guest) bool {
			return g.Disks[1].Serial == "drive-scsi0-0-0-3"
		}},
		{"wiki.xml", "<devices>", "<on_reboot>destroy</on_reboot><devices>", "the setting on_reboot", nil},
	} {
		g, added := news(t, tt.file, fixture(t, tt.file, tt.old, tt.new))
		assert.Equal(t, tt.named, added, tt.new)
		assert.True(t, tt.used == nil || tt.used(g), "%s: %+v", tt.new, g)
	}
}
