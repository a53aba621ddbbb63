package appliance

import (
	"os"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	utf "golang.org/x/text/encoding/unicode"
	"virtlvm/internal/base/limit/limittest"
)

var parsers = map[string]func(string) (Guest, error){".ovf": parseOVF, ".vmx": parseVMX, ".xml": parseDomain, ".conf": parseProxmox}

// fixture returns a file of testdata, with pairs of old and new text replaced.
func fixture(t testing.TB, name string, edits ...string) string {
	t.Helper()
	data, err := os.ReadFile("testdata/" + name)
	require.NoError(t, err)
	for i := 0; i < len(edits); i += 2 {
		require.Contains(t, string(data), edits[i])
	}
	return strings.NewReplacer(edits...).Replace(string(data))
}

func parse(name, content string) (Guest, error) {
	text, err := decodeText([]byte(content))
	if err != nil {
		return Guest{}, err
	}
	g, err := parsers[extension(name)](text)
	if err == nil {
		err = g.complete()
	}
	return g, err
}

const uefiVariables = "the UEFI variables (boot entries and enrolled keys)"

var described = map[string]Guest{
	"vmware.ovf": {
		Name: "Café shop", CPUs: 4, Cores: 2, Threads: 1, Memory: 2 << 30, UEFI: true, SecureBoot: true, TPM: true, HasSATA: true, LocalTime: true, Windows: true,
		Disks: []Disk{
			{Controller: PVSCSI, Capacity: 1 << 20, ref: reference{name: "system.vmdk", format: "vmdk"}},
			{Controller: PVSCSI, Capacity: 1 << 20, Boot: true, ref: reference{name: "app%20data.vmdk", format: "vmdk"}},
			{Controller: LSISAS, Capacity: 3 << 30},
		},
		NICs: []NIC{{Model: "vmxnet3", MAC: "00:50:56:aa:00:01", Network: "VM Network"}, {Model: "pcnet", Network: "Backup", Down: true}},
		Dropped: []string{
			`the configurations other than "large"`, `the device "DVD drive"`, `the file "shop.nvram"`,
			"the OVF properties, from which an appliance may expect its configuration", "the EulaSection", uefiVariables,
			"the content of the TPM (BitLocker will ask for its recovery key)",
		},
	},
	"virtualbox.ovf": {
		Name: "lab", CPUs: 2, Cores: 2, Threads: 1, Memory: 768 << 20, UEFI: true, HasSATA: true,
		Disks:   []Disk{{Controller: SATA, Capacity: 1 << 20, ref: reference{name: "system.vmdk", format: "vmdk"}}},
		NICs:    []NIC{{Model: "virtio", MAC: "08:00:27:00:00:ab", Network: "NAT"}},
		Dropped: []string{"VirtualBox's other settings, such as port forwarding and shared folders", uefiVariables},
	},
	"ovirt.ovf": {
		Name: "db", CPUs: 12, Cores: 3, Threads: 2, Memory: 4 << 30, Q35: true,
		Disks:   []Disk{{Controller: VirtioSCSI, Boot: true, ref: reference{name: "group/image"}}},
		NICs:    []NIC{{Model: "virtio", MAC: "56:6f:00:00:00:01", Network: "ovirtmgmt"}},
		Dropped: []string{`the device "smartcard"`},
	},
	"mail.vmx": {
		Name: `Café "mail"`, CPUs: 4, Cores: 4, Threads: 1, Memory: 1 << 30, HasSATA: true,
		Disks: []Disk{
			{Controller: LSILogic, ref: reference{name: "system.vmdk", format: "vmdk"}},
			{Controller: LSILogic, ref: reference{name: "spool.vmdk", format: "vmdk"}},
			{Controller: SATA, Boot: true, ref: reference{name: `C:\VMs\mail\boot.vmdk`, format: "vmdk"}},
		},
		NICs:    []NIC{{Model: "e1000e", MAC: "00:50:56:00:00:02", Network: "DMZ"}, {Model: "e1000", Network: "nat", Down: true}},
		Dropped: []string{"the CD-ROM drive sata0:1", "the device sound", "the annotation"},
	},
	"files.conf": {
		Name: "Café files", CPUs: 2, Cores: 2, Threads: 1, Memory: 2 << 30, I440FX: true, HasSATA: true,
		Disks: []Disk{
			{
				Controller: VirtioSCSI, Boot: true, Serial: "drive-scsi0", Capacity: 1 << 30,
				ref: reference{name: "fast:vm-204-disk-0", format: "raw"},
			},
			{Controller: VirtioSCSI, Serial: "drive-scsi3", Capacity: 1 << 30, ref: reference{name: "fast:vm-204-cloudinit-data", format: "raw"}},
			{Controller: SATA, NoBackup: true, Serial: "QM00007", Capacity: 2 << 30, ref: reference{name: "slow:vm-204-disk-0", format: "raw"}},
		},
		NICs:    []NIC{{Model: "virtio", MAC: "bc:24:11:00:00:04", Network: "vmbr0", VLAN: 30}},
		Dropped: []string{"the CD-ROM drive ide2"},
	},
	"wiki.xml": {
		Name: "Café wiki", CPUs: 2, Cores: 1, Threads: 1, Memory: 2 << 30, UEFI: true, SecureBoot: true, Q35: true, LocalTime: true,
		Disks: []Disk{
			{Controller: Virtio, Serial: "1", ref: reference{name: "/elsewhere/wiki-sda", format: "qcow2"}},
			{Controller: VirtioSCSI, Boot: true, ref: reference{name: "wiki-sdb", format: "raw"}},
		},
		NICs: []NIC{{Model: "virtio", MAC: "52:54:00:00:00:03", Network: "br0"}},
		Dropped: []string{
			spareCPUs, "<qemu:commandline>", "<acpi> in <os>", "<smartcard>", `<serial> of the type "file"`, "the CD-ROM drive sdb",
			"<script> of an interface", uefiVariables,
		},
	},
}

func TestParse(t *testing.T) {
	for name, want := range described {
		for variant, e := range map[string]encoding.Encoding{
			"UTF-8": utf.UTF8, "BOM": utf.UTF8BOM,
			"UTF-16LE": utf.UTF16(utf.LittleEndian, utf.UseBOM), "UTF-16BE": utf.UTF16(utf.BigEndian, utf.UseBOM),
		} {
			for _, lineEnd := range []string{"\n", "\r\n"} {
				content, err := e.NewEncoder().String(fixture(t, name, "\n", lineEnd))
				require.NoError(t, err)
				got, err := parse(name, content)
				require.NoError(t, err, "%s in %s", name, variant)
				assert.Equal(t, want, got, "%s in %s", name, variant)
			}
		}
	}
}

func TestDeclaredEncoding(t *testing.T) {
	content, err := japanese.ShiftJIS.NewEncoder().String(fixture(t, "mail.vmx", "UTF-8", "Shift_JIS", "Café |22mail|22", "メール"))
	require.NoError(t, err)
	g, err := parse("mail.vmx", content)
	require.NoError(t, err)
	assert.Equal(t, "メール", g.Name)

	for declared, want := range map[string]string{"windows-1252": "", "UTF-8": "is not UTF-8 text", "EBCDIC-XY": "EBCDIC-XY is unknown"} {
		content, err := charmap.Windows1252.NewEncoder().String(fixture(t, "mail.vmx", "UTF-8", declared))
		require.NoError(t, err)
		g, err := parse("mail.vmx", content)
		if want != "" {
			require.ErrorContains(t, err, want)
			continue
		}
		require.NoError(t, err)
		assert.Equal(t, described["mail.vmx"], g)
	}
}

func TestParseRefuses(t *testing.T) {
	for _, tt := range []struct{ file, old, new, want string }{
		{"vmware.ovf", "</Envelope>", "", "truncated or damaged"},
		{"vmware.ovf", "Envelope", "html", "not an OVF descriptor"},
		{"vmware.ovf", "</VirtualSystem>", "</VirtualSystem><VirtualSystemCollection><VirtualSystem/></VirtualSystemCollection>", "holds several machines (2)"},
		{"vmware.ovf", "shop.nvram", "../shop.nvram", "outside the source"},
		{"vmware.ovf", "system.vmdk", "/etc/shadow", "outside the source"},
		{"vmware.ovf", "system.vmdk", "https://example.org/a.vmdk", "outside the source"},
		{"vmware.ovf", `ovf:id="f1"`, `ovf:id="f1" ovf:compression="xz"`, "compressed, which cannot be read in place; unpack"},
		{"vmware.ovf", `ovf:id="f1"`, `ovf:id="f1" ovf:chunkSize="4096"`, "in chunks, which cannot be read in place; unpack"},
		{"vmware.ovf", `ovf:fileRef="f2"`, `ovf:fileRef="f2" ovf:parentRef="system"`, "snapshot of another"},
		{"vmware.ovf", `ovf:fileRef="f2"`, `ovf:fileRef="f9"`, "does not describe"},
		{"vmware.ovf", "ovf:/disk/data", "ovf:/disk/other", "does not describe"},
		{"vmware.ovf", "${scratch}", "${other}", "invalid capacity"},
		{"vmware.ovf", ">2048<", ">9007199254740992<", "invalid memory size"},
		{"vmware.ovf", ">byte * 2^20<", ">parsec<", "invalid memory size"},
		{"vmware.ovf", "00:50:56:AA", "01:50:56:AA", "invalid MAC address"},
		{"virtualbox.ovf", "Debian_64", "Debian_arm64", "only x86"},
		{"virtualbox.ovf", ">17<", ">15<", "no hard disk"},
		{"mail.vmx", `cleanShutdown = "TRUE"`, `cleanShutdown = "FALSE"`, "still running"},
		{"mail.vmx", "annotation", "checkpoint.vmState", "suspended"},
		{"mail.vmx", "memSize = 1024", `encryption.data = "x"`, "is encrypted"},
		{"mail.vmx", "memSize = 1024", "", "no memory size"},
		{"mail.vmx", "1024", "1G", "not a number"},
		{"mail.vmx", `"a password"`, `"a pass`, "line 9"},
		{"mail.vmx", "annotation", "MEMSIZE", "second value"},
		{"mail.vmx", "spool.vmdk", "/dev/sda", "not a VMDK image"},
		{"mail.vmx", `ethernet1.connectionType = "nat"`, `ethernet1.address = "00-50-56-00-00-02"`, "twice"},
		{"files.conf", "2048", "2G", `sets memory to "2G", which is not a number`},
		{"files.conf", "sockets: 1", "vcpus: two", "not a number"},
		{"wiki.xml", "</domain>", "", "truncated or damaged"},
		{"wiki.xml", "domain", "network", "not a libvirt definition"},
		{"wiki.xml", "x86_64", "aarch64", "only x86"},
		{"wiki.xml", "GiB", "GiBs", "invalid memory size"},
		{"wiki.xml", `file="wiki-sdb"`, `protocol="nbd"`, "not an image in a file"},
		{"wiki.xml", `device="disk"`, `device="lun"`, "not an image in a file"},
		{"wiki.xml", "<serial>1</serial>", `<encryption format="luks"/>`, "encrypted disk vda"},
		{"wiki.xml", "<serial>1</serial>", `<backingStore><source file="/etc/shadow"/></backingStore>`, "several files"},
	} {
		_, err := parse(tt.file, fixture(t, tt.file, tt.old, tt.new))
		assert.ErrorContains(t, err, tt.want, "%s with %s", tt.file, tt.new)
	}
}

// fuzzParser checks that a parser returns either a usable guest or an error, and that its messages are single lines.
func fuzzParser(f *testing.F, ext string) {
	for name := range described {
		if extension(name) == ext {
			f.Add(fixture(f, name))
		}
	}
	f.Fuzz(func(t *testing.T, content string) {
		var g Guest
		var err error
		limittest.Linear(t, len(content), func() { g, err = parse(ext, content) })
		if err != nil {
			require.False(t, strings.ContainsFunc(err.Error(), unicode.IsControl), "%q", err)
			return
		}
		require.False(t, strings.ContainsFunc(strings.Join(g.Dropped, ""), unicode.IsControl), "%q", g.Dropped)
		require.Positive(t, g.Memory)
		require.Zero(t, g.CPUs%(g.Cores*g.Threads))
		for _, d := range g.Disks {
			require.NotEmpty(t, d.Controller)
			require.True(t, !d.Blank() || d.Capacity > 0)
		}
	})
}

func FuzzOVF(f *testing.F)     { fuzzParser(f, ".ovf") }
func FuzzVMX(f *testing.F)     { fuzzParser(f, ".vmx") }
func FuzzProxmox(f *testing.F) { fuzzParser(f, ".conf") }
func FuzzDomain(f *testing.F)  { fuzzParser(f, ".xml") }

func FuzzManifest(f *testing.F) {
	f.Add("SHA1 (a (1).vmdk) = " + strings.Repeat("A0", 20) + "\nSHA2-256(b)= " + strings.Repeat("0", 64))
	f.Fuzz(func(t *testing.T, content string) {
		var digests []Digest
		limittest.Linear(t, len(content), func() { digests, _ = parseManifest(content) })
		for _, d := range digests {
			require.Len(t, d.Sum, 2*hashes[d.Algorithm]().Size())
			require.NotEmpty(t, d.name)
		}
	})
}
