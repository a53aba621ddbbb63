package guest

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var shopVolumes = []string{"vg_san/shop-sda", "vg_san/shop-sdb"}

// packOVA returns the arguments that import an OVA with a manifest. Its disk is also beside it, as shop.raw.
func packOVA(t *testing.T, disk func(vmdk []byte)) api.GuestImportArgs {
	dir := t.TempDir()
	rig.WriteFiles(t, dir, map[string]string{"shop.raw": string(rig.PatternData)})
	rig.QEMUTool(t, "qemu-img", "convert", "-O", "vmdk", "-o", "subformat=streamOptimized", dir+"/shop.raw", dir+"/shop.vmdk")
	vmdk, err := os.ReadFile(dir + "/shop.vmdk")
	require.NoError(t, err)
	manifest := fmt.Sprintf("SHA256(shop.vmdk)= %x\n", sha256.Sum256(vmdk))
	disk(vmdk)
	rig.WriteFiles(t, dir, map[string]string{"shop.ovf": rig.ShopOVF, "shop.mf": manifest, "shop.vmdk": string(vmdk)})
	require.NoError(t, exec.Command("tar", "-C", dir, "--remove-files", "-cf", dir+"/shop.ova", "shop.ovf", "shop.mf", "shop.vmdk").Run())
	return api.GuestImportArgs{Source: dir + "/shop.ova", VG: "vg_san"}
}

func intact([]byte) {}

func guestWithImportedMAC(name string) []byte {
	return []byte(strings.Replace(string(cluster.XML(name, cluster.UUID(2))), "</devices>",
		rig.NICWith(rig.ImportedMAC, "default")+"</devices>", 1))
}

func newImportRig(t *testing.T) *rig.Rig {
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	return r
}

// planImport returns the plan of an import, and the command that would run it.
func planImport(r *rig.Rig, a api.GuestImportArgs, byRoot bool) (command.Plan, *rig.Work, error) {
	doc, err := json.Marshal(a)
	require.NoError(r.T, err)
	p, stored, err := command.Prepare(command.WithRoot(ctx, byRoot), r.Kind(r.A, api.KindGuestImport), doc)
	r.Asked++
	c := command.Command{
		Key: fmt.Sprint("kvm-a-", 6+r.Asked), Kind: api.KindGuestImport, Args: doc, Plan: stored, Executor: "kvm-a", State: model.StateBackend,
	}
	return p, &rig.Work{Rig: r, Host: r.A, Kind: c.Kind, Command: c}, err
}

// devicesOf summarizes the machine type, disks and interfaces of a definition.
func devicesOf(t *testing.T, definition string) string {
	var dom libvirtxml.Domain
	require.NoError(t, dom.Unmarshal(definition))
	parts := []string{dom.OS.Type.Machine}
	for _, d := range dom.Devices.Disks {
		if d.Device == "cdrom" {
			continue
		}
		bus := d.Target.Bus
		if bus == "scsi" {
			at := d.Address.Drive
			i := slices.IndexFunc(dom.Devices.Controllers, func(c libvirtxml.DomainController) bool {
				return c.Type == bus && *c.Index == *at.Controller
			})
			bus = fmt.Sprintf("%s%d:%d", dom.Devices.Controllers[i].Model, *at.Controller, *at.Target)
		}
		parts = append(parts, fmt.Sprintf("%s=%s,%d", d.Target.Dev, bus, d.Boot.Order))
	}
	for _, nic := range dom.Devices.Interfaces {
		parts = append(parts, nic.Model.Type+"@"+nic.Source.Network.Network)
	}
	return strings.Join(parts, " ")
}

func TestGuestImportOVA(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	a := packOVA(t, intact)
	p, w, err := planImport(r, a, false)
	require.NoError(t, err)
	assert.ElementsMatch(t, []string{`dropped the device "Sound"`, `interface 1 moves from "VM Network" to default`}, p.Notes)
	assert.Regexp(t, `was created and registered; sda is .*copy of shop.vmdk in .*; dropped the device "Sound"`, w.End().Reason)

	created(r, true, "shop", shopVolumes...)
	rig.QEMUTool(t, "qemu-img", "compare", strings.Replace(a.Source, ".ova", ".raw", 1), r.Data(shopVolumes[0]))
	assert.Contains(t, r.Tags(shopVolumes[1]), model.TagSize+"1073741824")
	doc := r.DefinitionOf(r.B, "shop")
	assert.Equal(t, "pc-i440fx-10.0 sda=vmpvscsi0:0,1 sdb=vmpvscsi0:1,2 vmxnet3@default", devicesOf(t, doc))
	assert.Regexp(t, `(?s)>64</memory>.*>4</vcpu>.*sockets=.2. cores=.2.*`+rig.ImportedMAC, doc)
	assert.Regexp(t, `dev=.hdz.`, doc, "an empty CD drive")
	require.NoError(t, r.B.Virt.Start(ctx, "shop"))

	a.Name = "second"
	r.Rejects(api.KindGuestImport, a, "guest shop on kvm-a already has the MAC address "+rig.ImportedMAC)
	a.Networks = []string{"VM Network=none"}
	assert.Contains(t, r.Completes(api.KindGuestImport, a), `interface 1 on "VM Network"`)
}

// fakePrograms lets a test answer for the programs that the daemon of a host runs itself.
func fakePrograms(r *rig.Rig, answer func(h *cluster.Host, argv []string, stdout io.Writer) (code int, answered bool)) {
	r.Adapt = func(h *cluster.Host, d *deps.Deps) {
		d.Virt = otherPlatform{d.Virt, func(p *platform.Host) { p.Emulator = "/usr/bin/kvm" }, []string{"default", "lan"}}
		others := d.Files.Exec
		d.Files.Exec = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
			if code, answered := answer(h, argv, stdout); answered {
				return code
			}
			return others(ctx, argv, stdout, stderr)
		}
	}
}

func TestGuestImportChoosesDevices(t *testing.T) {
	suite.Ordinary(t)
	r, dir := newImportRig(t), t.TempDir()
	rig.QEMUTool(t, "qemu-img", "create", "-f", "vmdk", dir+"/image", "1M")
	fakePrograms(r, func(h *cluster.Host, argv []string, stdout io.Writer) (int, bool) {
		if argv[0] != "/usr/bin/kvm" {
			return 0, false
		}
		_, _ = io.WriteString(stdout, `name "pvscsi", name "vmxnet3"`+map[*cluster.Host]string{r.A: `, name "mptsas1068", name "pcnet"`}[h])
		return 0, true
	})
	const pc, q35 = "pc-i440fx-10.0 ", "pc-q35-10.0 "
	for _, tt := range []struct{ devices, settings, want, note string }{
		{"ide0:0 sata0:0", "", pc + "sda=sata,1 hda=ide,2", ""},
		{
			"scsi0:0 scsi0:1 scsi0:2", "scsi0.virtualDev=pvscsi bios.hddOrder=scsi0:1",
			pc + "sda=vmpvscsi0:0,2 sdb=vmpvscsi0:1,1 sdc=vmpvscsi0:2,3", "",
		},
		{
			"scsi0:0 scsi0:1 scsi0:2 scsi0:3 scsi0:4", "scsi0.virtualDev=lsilogic", pc + "sda=sata,1 sdb=sata,2 sdc=sata,3 sdd=sata,4 sde=sata,5",
			"sda is on SATA instead of LSI Logic Parallel",
		},
		{"scsi0:0 sata0", "scsi0.virtualDev=lsisas1068", pc + "sda=sata,1", "sda is on SATA instead of LSI Logic SAS"}, // kvm-b lacks it
		{"nvme0:0", "", pc + "sda=sata,1", "sda is on SATA instead of NVMe"},
		{"scsi0:0 ide0:0", "scsi0.virtualDev=pvscsi firmware=efi", q35 + "sda=sata,1 sdb=sata,2", "sda is on SATA instead of PVSCSI"},
		{
			"ide0:0 ethernet0 ethernet1", "ethernet0.virtualDev=vmxnet3 ethernet1.virtualDev=vlance", pc + "hda=ide,1 vmxnet3@lan e1000@lan",
			"interface 2 is e1000 instead of pcnet",
		},
	} {
		vmx := "memsize=64\n" + strings.ReplaceAll(tt.settings, " ", "\n")
		for device := range strings.FieldsSeq(tt.devices) {
			file := strings.Replace(device, ":", "-", 1) + ".vmdk"
			_ = os.Link(dir+"/image", dir+"/"+file) // an earlier case may have made it
			vmx += fmt.Sprintf("\n%[1]s.present=TRUE\n%[1]s.fileName=%s", device, file)
		}
		rig.WriteFiles(t, dir, map[string]string{"mail.vmx": vmx})
		p, _, err := planImport(r, api.GuestImportArgs{Source: dir, VG: "vg_san", Networks: []string{"lan"}}, false)
		require.NoError(t, err)
		assert.Equal(t, tt.want, devicesOf(t, p.Definition))
		assert.Equal(t, tt.note, append(p.Notes, "")[0])
	}
}

func TestGuestImportKeepsFirmwareAndTakesNothingElseFromADefinition(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	a := rig.RawSource(t, `<emulator>/hostile</emulator><tpm><backend type='passthrough'><device path='/hostile'/></backend></tpm>
		<serial type='file'><source path='/hostile'/></serial><hostdev><source><block>/hostile</block></source></hostdev></devices>
		<q:commandline xmlns:q='q'><q:arg value='/hostile'/></q:commandline><clock offset='localtime'/><devices>`)
	doc, err := os.ReadFile(a.Source)
	require.NoError(t, err)
	doc = []byte(strings.Replace(string(doc), "<os>", "<os><loader type='pflash' secure='yes'>/hostile</loader><nvram>/hostile</nvram>", 1))
	require.NoError(t, os.WriteFile(a.Source, doc, 0o600))
	p, _, err := planImport(r, a, true)
	require.NoError(t, err)
	assert.NotContains(t, p.Definition, "hostile")
	assert.Regexp(t, `(?s)firmware=.efi.*enabled=.yes. name=.enrolled-keys.*localtime.*<tpm`, p.Definition)
	assert.Subset(t, p.Notes, []string{"dropped <q:commandline>", "dropped <hostdev>"})
}

func TestGuestImportMapsNetworks(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	setPlatform(r, nil, func(*platform.Host) {}, "lan", "wan")
	a := rig.RawSource(t, rig.NICWith(rig.ImportedMAC, "lan")+rig.NICWith("00:50:56:00:00:02", "VLAN=7, prod"))
	for mappings, want := range map[string]string{
		"VLAN=7, prod=network=wan": "rtl8139@lan rtl8139@wan",
		"wan":                      "rtl8139@wan rtl8139@wan",
		"lan=none|lan":             ",1 rtl8139@lan",
		"lan=wan":                  `no network for "VLAN=7, prod"`,
		"LAN=wan":                  "matches no network of the source",
		"lan=wan|lan=lan":          `invalid --network "lan=lan"`,
		"lan=|wan":                 `invalid --network "lan="`,
		"dmz":                      `no active network or bridge is named "dmz"`,
	} {
		a.Networks = strings.Split(mappings, "|")
		if p, _, err := planImport(r, a, false); err != nil {
			assert.ErrorContains(t, err, want)
		} else {
			assert.Contains(t, devicesOf(t, p.Definition), want)
		}
	}
}

func TestGuestImportRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	ova, cut := packOVA(t, intact), packOVA(t, intact)
	require.NoError(t, os.Truncate(cut.Source, 20000))
	outside := t.TempDir() + "/secret"
	require.NoError(t, os.WriteFile(outside, rig.PatternData, 0o600))
	naming := func(path string) string {
		return rig.RawSource(t, "<disk type='file'><source file='"+path+"'/><target dev='vdb'/></disk>").Source
	}
	type args = api.GuestImportArgs
	for message, change := range map[string]func(*args){
		"is truncated":                       func(a *args) { a.Source = cut.Source },
		"only root may use /nonexistent.ova": func(a *args) { a.Source = "/nonexistent.ova" },
		"no such file":                       func(a *args) { a.Source += ".ova" },
		"guest create --image":               func(a *args) { a.Source = outside },
		"outside its directory":              func(a *args) { a.Source = naming(outside) },
		"already exists on kvm-a":            func(a *args) { a.Name = "vm1" },
		"only root may specify --convert":    func(a *args) { a.Convert = true },
		"invalid bandwidth":                  func(a *args) { a.Bandwidth = -1 },
	} {
		a := ova
		change(&a)
		r.Rejects(api.KindGuestImport, a, message)
	}
	_, _, err := planImport(r, args{Source: naming("/dev/vg_san/vm1"), VG: "vg_san"}, true)
	assert.ErrorContains(t, err, "is the managed volume")
	_, _, err = planImport(r, args{Source: ova.Source, VG: "vg_san", Convert: true}, true)
	assert.ErrorContains(t, err, "install the package virt-v2v")
	r.DefineOn(r.B, guestWithImportedMAC("other"))
	r.Rejects(api.KindGuestImport, ova, "guest other on kvm-b already has the MAC address")
	created(r, false, "shop", shopVolumes...)
}

func TestGuestImportRollsBack(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	fails := func(a api.GuestImportArgs, at int, disturb func(job string) error, want string) {
		r.Jobs["kvm-a"].Gate = func(job string, step int) {
			if step == at {
				assert.NoError(t, disturb(job))
			}
		}
		v := r.MustAsk(r.A, api.KindGuestImport, a).End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, want)
		created(r, false, "shop", shopVolumes...)
	}
	fails(packOVA(t, func(vmdk []byte) { vmdk[len(vmdk)-1]++ }), 0, nil, "does not match the SHA256 digest")
	const manifest, compare, last = 1, 6, 8
	a := packOVA(t, intact)
	for _, at := range []int{manifest, compare, last} {
		fails(a, at, func(job string) error { return r.Jobs["kvm-a"].Stop(ctx, job) }, "terminated")
	}
	fails(a, compare, func(string) error { return exec.Command("qemu-io", "-c", "write 0 512", r.Data(shopVolumes[0])).Run() }, "mismatch")
	fails(a, last, func(string) error { return os.Truncate(a.Source, 1<<20) }, "was modified")
	fails(packOVA(t, intact), last, func(string) error {
		_, err := r.B.Virt.Define(ctx, guestWithImportedMAC("other"))
		return err
	}, "already has the MAC address")
}

func TestGuestImportCancelled(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	w := r.MustAsk(r.A, api.KindGuestImport, packOVA(t, intact))
	w.Begun = true
	require.NoError(t, r.Kind(r.A, w.Kind).Start(ctx, w.Command))
	w.Cancel("test")
	assert.Contains(t, w.End().Reason, "cancelled")
	created(r, false, "shop", shopVolumes...)
}

func TestGuestImportIsAllOrNothing(t *testing.T) {
	suite.Sweep(t)
	a := rig.RawSource(t, rig.NICWith(rig.ImportedMAC, "default"))
	rig.EachCrash(t, func(r *rig.Rig) { r.Images = &rig.RealImages{Rig: r} }, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestImport, a).End()
		created(r, v.Outcome == command.Done || r.Kill.Hit == "", "wiki", "vg_san/wiki-vda")
		if v.Outcome == command.Done {
			rig.QEMUTool(t, "qemu-img", "compare", filepath.Dir(a.Source)+"/disk", r.Data("vg_san/wiki-vda"))
		}
	})
}

func TestGuestImportConverts(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	fakePrograms(r, func(_ *cluster.Host, argv []string, _ io.Writer) (int, bool) {
		return 0, argv[0] == "virt-v2v-in-place"
	})
	a := packOVA(t, intact)
	a.Convert, a.Networks = true, []string{"lan"}
	var exitCode int
	r.Jobs["kvm-a"].Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
		if !slices.Contains(argv, "v2v") {
			return r.Program(r.A)(ctx, argv, stdout, stderr)
		}
		assert.Regexp(t, `qcow2.*/dev/vg_san/shop-vda.*scsi.*/dev/vg_san/shop-vdb`, argv[len(argv)-1])
		assert.Empty(t, r.DefinitionOf(r.A, "shop"), "the commit point comes later")
		rig.QEMUTool(t, "qemu-io", "-c", "write -P 7 0 512", r.Data("vg_san/shop-vda"))
		return exitCode
	}
	for _, exitCode = range []int{1, 0} {
		_, w, err := planImport(r, a, true)
		require.NoError(t, err)
		v := w.End()
		require.Equal(t, exitCode == 0, v.Outcome == command.Done, v.Reason)
		created(r, exitCode == 0, "shop", "vg_san/shop-vda", "vg_san/shop-vdb")
	}
	assert.Equal(t, "pc-i440fx-10.0 vda=virtio,1 vdb=virtio,2 virtio@lan", devicesOf(t, r.DefinitionOf(r.B, "shop")))
	rig.QEMUTool(t, "qemu-io", "-c", "read -P 7 0 512", r.Data("vg_san/shop-vda"))
}
