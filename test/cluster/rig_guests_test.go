package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/san"
)

var attachArgs = api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Live: true, Config: true}

var (
	cloneArgs    = api.CloneArgs{Guest: "vm1", Name: "new"}
	linkedArgs   = api.CloneArgs{Guest: "vm1", Name: "new", Linked: true}
	templateArgs = api.TemplateArgs{Volume: "vg_san/vm1"}
	undoArgs     = api.TemplateArgs{Volume: "vg_san/vm1", Undo: true}
)

var (
	deleteVM1 = api.GuestDeleteArgs{Guest: "vm1"}
	keepVM1   = api.GuestDeleteArgs{Guest: "vm1", KeepVolumes: true}
)

const testKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA me@example"

const (
	importedMAC = "00:50:56:00:00:01"
	shopOVF     = `<Envelope>
  <References><File id="f" href="shop.vmdk"/></References>
  <DiskSection><Disk diskId="d" fileRef="f"/><Disk diskId="blank" capacity="1073741824"/></DiskSection>
  <VirtualSystem id="shop"><VirtualHardwareSection>
    <Item><ResourceType>3</ResourceType><VirtualQuantity>4</VirtualQuantity><CoresPerSocket>2</CoresPerSocket></Item>
    <Item><ResourceType>4</ResourceType><VirtualQuantity>64</VirtualQuantity></Item>
    <Item><InstanceID>1</InstanceID><ResourceType>6</ResourceType><ResourceSubType>VirtualSCSI</ResourceSubType></Item>
    <Item><ResourceType>17</ResourceType><Parent>1</Parent><HostResource>ovf:/disk/d</HostResource></Item>
    <Item><ResourceType>17</ResourceType><Parent>1</Parent><HostResource>ovf:/disk/blank</HostResource></Item>
    <Item><ResourceType>10</ResourceType><ResourceSubType>VmxNet3</ResourceSubType><Address>` + importedMAC + `</Address><Connection>VM Network</Connection></Item>
    <Item><ResourceType>35</ResourceType><ElementName>Sound</ElementName></Item>
  </VirtualHardwareSection></VirtualSystem>
</Envelope>`
)

var migrateArgs = api.MigrateArgs{Guest: "vm1", To: "kvm-b"}

var renameVM1 = api.GuestRenameArgs{Guest: "vm1", Name: "web <&>"}

// runner returns the host on which vm1 runs, or nil.
func (r *rig) runner() (host *Host) {
	r.t.Helper()
	for _, h := range r.c.Hosts {
		if h.Daemon() != nil && r.guestState(h) == "running" {
			require.Nil(r.t, host, "vm1 runs twice")
			host = h
		}
	}
	return host
}

func withData(r *rig) {
	r.startVM1()
	r.volume("vg_two", "data", rigSize)
}

// disks of vm1 in its definition on host a, by target.
func (r *rig) disks() map[string]string {
	r.t.Helper()
	doc, err := os.ReadFile(filepath.Join(r.a.dir, "etc/libvirt/qemu/vm1.xml"))
	require.NoError(r.t, err)
	d, err := domain.Parse(doc)
	require.NoError(r.t, err)
	all := map[string]string{}
	for _, disk := range d.Disks {
		all[disk.Target] = disk.Source.Path
	}
	return all
}

// cloneSource gives vm1 UEFI variables and further disks.
func (r *rig) cloneSource(more ...Disk) {
	doc := XML("vm1", UUID(1), append([]Disk{{Path: "vm1"}}, more...)...)
	_, err := r.a.Virt.Define(ctx, bytes.Replace(doc, []byte("</os>"), []byte("<nvram>/vm1_VARS.fd</nvram></os>"), 1))
	require.NoError(r.t, err)
	require.NoError(r.t, os.WriteFile(r.a.dir+"/vm1_VARS.fd", []byte("variables"), 0o600))
}

// cloned checks that the clone exists completely or not at all, and that the source is intact.
func (r *rig) cloned(want bool, volumes ...string) {
	r.t.Helper()
	doc, err := os.ReadFile(r.a.dir + "/etc/libvirt/qemu/new.xml")
	assert.Equal(r.t, want, err == nil)
	assert.NotContains(r.t, string(doc), UUID(1))
	variables, _ := os.ReadFile(r.a.dir + "/new_VARS.fd")
	assert.Equal(r.t, want, string(variables) == "variables")
	for _, name := range volumes {
		if require.Equal(r.t, want, r.exists(name), name); want {
			assert.Contains(r.t, string(doc), "/dev/"+name)
			assert.NotContains(r.t, fmt.Sprint(r.tags(name)), model.TagIncomplete)
			assert.Equal(r.t, "off", r.state(r.a, name))
		}
	}
	assert.Empty(r.t, r.a.Engine().Holding())
	assert.True(r.t, bytes.Equal(pattern(), r.content("vg_san/vm1")))
}

// volumeNames lists the volumes of the managed VGs.
func (r *rig) volumeNames() (names []string) {
	r.t.Helper()
	all, err := r.c.SAN.Volumes()
	require.NoError(r.t, err)
	for _, v := range all {
		if v.VG != "vg_plain" && v.Name != "lvmlock" {
			names = append(names, v.VG+"/"+v.Name)
		}
	}
	slices.Sort(names)
	return names
}

// image puts a qcow2 image for half of the size on a volume, of which no tag tells.
func (r *rig) image(name string) {
	r.t.Helper()
	require.NoError(r.t, os.WriteFile(r.data(name), san.Qcow2Image(rigSize/2, "", ""), 0o600))
	require.NoError(r.t, os.Truncate(r.data(name), rigSize))
}

// undefine takes vm1 out of a host, as `virsh undefine`.
func undefine(t *testing.T, h *Host) {
	t.Helper()
	require.NoError(t, os.Remove(filepath.Join(h.dir, "etc/libvirt/qemu/vm1.xml")))
}

// createArgs creates the guest web from the template vg_san/base.
func createArgs(change ...func(*api.GuestCreateArgs)) api.GuestCreateArgs {
	a := api.GuestCreateArgs{Name: "web", Image: "vg_san/base", Linked: true, Memory: 48 << 20, SSHKeys: []string{testKey}}
	for _, c := range change {
		c(&a)
	}
	return a
}

func (r *rig) addTemplate() {
	_, err := r.c.SAN.AddLV("vg_san", san.LVSpec{Name: "base", Size: rigSize, Tags: []string{model.TagShared, model.TagFormat + "raw"}})
	require.NoError(r.t, err)
	require.NoError(r.t, os.WriteFile(r.data("vg_san/base"), patternData, 0o600))
}

func (r *rig) definitionOf(h *Host, guest string) string {
	doc, _ := os.ReadFile(filepath.Join(h.dir, "etc/libvirt/qemu", guest+".xml"))
	return string(doc)
}

func writeFiles(t *testing.T, dir string, files map[string]string) {
	for name, content := range files {
		require.NoError(t, os.WriteFile(dir+"/"+name, []byte(content), 0o600))
	}
}

// rawSource returns the arguments that import the guest wiki from a libvirt definition.
func rawSource(t *testing.T, devices string) api.GuestImportArgs {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"disk": string(patternData), "wiki.xml": `<domain type='kvm'>
  <name>wiki</name><memory unit='M'>48</memory><os><type>hvm</type></os>
  <devices><disk type='file'><source file='disk'/><target dev='vda'/></disk>` + devices + `</devices></domain>`})
	return api.GuestImportArgs{Source: dir + "/wiki.xml", VG: "vg_san"}
}

func nicWith(mac, network string) string {
	return fmt.Sprintf("<interface type='network'><mac address='%s'/><source network='%s'/></interface>", mac, network)
}

func (r *rig) isDefined(h *Host) bool {
	all, err := new(domain.Definitions).Read(filepath.Join(h.dir, "etc/libvirt/qemu"))
	require.NoError(r.t, err)
	for _, d := range all {
		if d.Name == "vm1" {
			return true
		}
	}
	return false
}

// extendVM1 defines vm1 on a host with additional children of <os> and <devices>.
func (r *rig) extendVM1(h *Host, firmware, devices string) {
	r.t.Helper()
	doc := bytes.Replace(XML("vm1", UUID(1), Disk{Path: "vm1"}), []byte("</os>"), []byte(firmware+"</os>"), 1)
	_, err := h.Virt.Define(ctx, bytes.Replace(doc, []byte("</devices>"), []byte(devices+"</devices>"), 1))
	require.NoError(r.t, err)
}

// runsOn: vm1 runs on one host, which has its volume exclusively, and on no other.
func (r *rig) runsOn(h *Host) {
	r.t.Helper()
	require.Eventually(r.t, func() bool {
		for _, each := range r.c.Hosts {
			each.Engine().Kick()
			want := "off"
			if each == h {
				want = "ex"
			}
			if r.state(each, "vg_san/vm1") != want || r.guestState(each) != map[bool]string{true: "running", false: "shut off"}[each == h] {
				return false
			}
		}
		return true
	}, patience, 5*time.Millisecond, "vm1 should run on %s", h.Name)
}

func (r *rig) guestState(h *Host) string {
	r.t.Helper()
	all, err := h.Virt.List()
	require.NoError(r.t, err)
	for _, g := range all {
		if g.Name == "vm1" {
			return g.State
		}
	}
	return "shut off"
}

func (r *rig) startVM1() {
	r.t.Helper()
	require.NoError(r.t, r.a.Virt.Start(ctx, "vm1"))
	settled(r.t, r.a)
}

func (r *rig) redefineVM1(disks ...Disk) {
	for _, h := range r.c.Hosts {
		_, err := h.Virt.Define(ctx, XML("vm1", UUID(1), disks...))
		require.NoError(r.t, err)
	}
}

// definition of vm1 on host a.
func (r *rig) definition() *domain.Domain {
	r.t.Helper()
	all, err := new(domain.Definitions).Read(r.a.dir + "/etc/libvirt/qemu")
	require.NoError(r.t, err)
	for _, d := range all {
		if d.Name == "vm1" {
			return d
		}
	}
	r.t.Fatal("vm1 is not defined")
	return nil
}

func (r *rig) undefine(h *Host) {
	r.t.Helper()
	require.NoError(r.t, os.Remove(filepath.Join(h.dir, "etc/libvirt/qemu/vm1.xml")))
}

// undefineElsewhere leaves vm1 defined only on kvm-a.
func (r *rig) undefineElsewhere() {
	for _, h := range r.c.Hosts {
		if h != r.a {
			r.undefine(h)
		}
	}
}

// save gives vm1 a managed-save image on a host.
func (r *rig) save(h *Host) (image string) {
	r.t.Helper()
	require.NoError(r.t, os.MkdirAll(h.savedDir(), 0o755))
	image = filepath.Join(h.savedDir(), "vm1.save")
	require.NoError(r.t, os.WriteFile(image, nil, 0o600))
	return image
}

// editDefinitions is 'virsh edit vm1' on all hosts.
func (r *rig) editDefinitions(pattern, replacement string) {
	r.t.Helper()
	for _, h := range r.c.Hosts {
		doc, re := hostFile(h, vm1Definition), regexp.MustCompile(pattern)
		require.Regexp(r.t, re, doc)
		r.defineOn(h, []byte(re.ReplaceAllString(doc, replacement)))
	}
}

// defineOn is 'virsh define' of vm1 on one host.
func (r *rig) defineOn(h *Host, doc []byte) {
	r.t.Helper()
	_, err := h.Virt.Define(ctx, doc)
	require.NoError(r.t, err)
}

func (r *rig) runOnce(h *Host) {
	r.t.Helper()
	require.NoError(r.t, h.Virt.Start(ctx, "vm1"))
	require.NoError(r.t, h.Virt.Destroy(ctx, "vm1"))
}

func (r *rig) startOn(h *Host) {
	r.t.Helper()
	require.NoError(r.t, h.Virt.Start(ctx, "vm1"))
}
