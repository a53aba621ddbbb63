package rig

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
	"virtlvm/test/cluster"
	"virtlvm/test/san"
)

// AttachArgs attaches vg_two/data to vm1, both live and in its definition.
var AttachArgs = api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Live: true, Config: true}

// Arguments that clone vm1, and that make its volume a template or undo that.
var (
	CloneArgs    = api.CloneArgs{Guest: "vm1", Name: "new"}
	LinkedArgs   = api.CloneArgs{Guest: "vm1", Name: "new", Linked: true}
	TemplateArgs = api.TemplateArgs{Volume: "vg_san/vm1"}
	UndoArgs     = api.TemplateArgs{Volume: "vg_san/vm1", Undo: true}
)

// Arguments that delete vm1, with and without its volumes.
var (
	DeleteVM1 = api.GuestDeleteArgs{Guest: "vm1"}
	KeepVM1   = api.GuestDeleteArgs{Guest: "vm1", KeepVolumes: true}
)

// SSHKey is a public key for new guests.
const SSHKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA me@example"

// The MAC address of imported guests, and the descriptor of the guest shop.
const (
	ImportedMAC = "00:50:56:00:00:01"
	ShopOVF     = `<Envelope>
  <References><File id="f" href="shop.vmdk"/></References>
  <DiskSection><Disk diskId="d" fileRef="f"/><Disk diskId="blank" capacity="1073741824"/></DiskSection>
  <VirtualSystem id="shop"><VirtualHardwareSection>
    <Item><ResourceType>3</ResourceType><VirtualQuantity>4</VirtualQuantity><CoresPerSocket>2</CoresPerSocket></Item>
    <Item><ResourceType>4</ResourceType><VirtualQuantity>64</VirtualQuantity></Item>
    <Item><InstanceID>1</InstanceID><ResourceType>6</ResourceType><ResourceSubType>VirtualSCSI</ResourceSubType></Item>
    <Item><ResourceType>17</ResourceType><Parent>1</Parent><HostResource>ovf:/disk/d</HostResource></Item>
    <Item><ResourceType>17</ResourceType><Parent>1</Parent><HostResource>ovf:/disk/blank</HostResource></Item>
    <Item><ResourceType>10</ResourceType><ResourceSubType>VmxNet3</ResourceSubType><Address>` + ImportedMAC +
		`</Address><Connection>VM Network</Connection></Item>
    <Item><ResourceType>35</ResourceType><ElementName>Sound</ElementName></Item>
  </VirtualHardwareSection></VirtualSystem>
</Envelope>`
)

// MigrateArgs migrates vm1 to kvm-b.
var MigrateArgs = api.MigrateArgs{Guest: "vm1", To: "kvm-b"}

// RenameVM1 gives vm1 a name that must be escaped in XML.
var RenameVM1 = api.GuestRenameArgs{Guest: "vm1", Name: "web <&>"}

// RunningHost returns the host on which vm1 runs, or nil.
func (r *Rig) RunningHost() (host *cluster.Host) {
	r.T.Helper()
	for _, h := range r.Cluster.Hosts {
		if h.Daemon() != nil && r.GuestState(h) == "running" {
			require.Nil(r.T, host, "vm1 runs twice")
			host = h
		}
	}
	return host
}

// WithData starts vm1 and creates vg_two/data.
func WithData(r *Rig) {
	r.StartVM1()
	r.AddVolume("vg_two", "data", Size)
}

// Disks returns the disks of vm1 in its definition on kvm-a, by target.
func (r *Rig) Disks() map[string]string {
	r.T.Helper()
	doc, err := os.ReadFile(filepath.Join(r.A.Dir, "etc/libvirt/qemu/vm1.xml"))
	require.NoError(r.T, err)
	d, err := domain.Parse(doc)
	require.NoError(r.T, err)
	all := map[string]string{}
	for _, disk := range d.Disks {
		all[disk.Target] = disk.Source.Path
	}
	return all
}

// CloneSource gives vm1 UEFI variables and further disks.
func (r *Rig) CloneSource(more ...cluster.Disk) {
	doc := cluster.XML("vm1", cluster.UUID(1), append([]cluster.Disk{{Path: "vm1"}}, more...)...)
	_, err := r.A.Virt.Define(ctx, bytes.Replace(doc, []byte("</os>"), []byte("<nvram>/vm1_VARS.fd</nvram></os>"), 1))
	require.NoError(r.T, err)
	require.NoError(r.T, os.WriteFile(r.A.Dir+"/vm1_VARS.fd", []byte("variables"), 0o600))
}

// Cloned checks that the clone exists completely or not at all, and that the source is intact.
func (r *Rig) Cloned(want bool, volumes ...string) {
	r.T.Helper()
	doc, err := os.ReadFile(r.A.Dir + "/etc/libvirt/qemu/new.xml")
	assert.Equal(r.T, want, err == nil)
	assert.NotContains(r.T, string(doc), cluster.UUID(1))
	variables, _ := os.ReadFile(r.A.Dir + "/new_VARS.fd")
	assert.Equal(r.T, want, string(variables) == "variables")
	for _, name := range volumes {
		if require.Equal(r.T, want, r.Exists(name), name); want {
			assert.Contains(r.T, string(doc), "/dev/"+name)
			assert.NotContains(r.T, fmt.Sprint(r.Tags(name)), model.TagIncomplete)
			assert.Equal(r.T, "off", r.State(r.A, name))
		}
	}
	assert.Empty(r.T, r.A.Engine().Holding())
	assert.True(r.T, bytes.Equal(Pattern(), r.Content("vg_san/vm1")))
}

// VolumeNames lists the volumes of the managed VGs.
func (r *Rig) VolumeNames() (names []string) {
	r.T.Helper()
	all, err := r.Cluster.SAN.Volumes()
	require.NoError(r.T, err)
	for _, v := range all {
		if v.VG != "vg_plain" && v.Name != "lvmlock" {
			names = append(names, v.VG+"/"+v.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Image puts a qcow2 image for half of the size on a volume, of which no tag tells.
func (r *Rig) Image(name string) {
	r.T.Helper()
	require.NoError(r.T, os.WriteFile(r.Data(name), san.Qcow2Image(Size/2, "", ""), 0o600))
	require.NoError(r.T, os.Truncate(r.Data(name), Size))
}

// Undefine takes vm1 out of a host, as `virsh undefine`.
func Undefine(t *testing.T, h *cluster.Host) {
	t.Helper()
	require.NoError(t, os.Remove(filepath.Join(h.Dir, "etc/libvirt/qemu/vm1.xml")))
}

// CreateArgs creates the guest web from the template vg_san/base.
func CreateArgs(change ...func(*api.GuestCreateArgs)) api.GuestCreateArgs {
	a := api.GuestCreateArgs{Name: "web", Image: "vg_san/base", Linked: true, Memory: 48 << 20, SSHKeys: []string{SSHKey}}
	for _, c := range change {
		c(&a)
	}
	return a
}

// AddTemplate creates the raw template vg_san/base with the pattern.
func (r *Rig) AddTemplate() {
	_, err := r.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "base", Size: Size, Tags: []string{model.TagShared, model.TagFormat + "raw"}})
	require.NoError(r.T, err)
	require.NoError(r.T, os.WriteFile(r.Data("vg_san/base"), PatternData, 0o600))
}

// DefinitionOf returns the definition of a guest on a host, or "" if there is none.
func (r *Rig) DefinitionOf(h *cluster.Host, guest string) string {
	doc, _ := os.ReadFile(filepath.Join(h.Dir, "etc/libvirt/qemu", guest+".xml"))
	return string(doc)
}

// WriteFiles writes files to a directory, by name.
func WriteFiles(t *testing.T, dir string, files map[string]string) {
	for name, content := range files {
		require.NoError(t, os.WriteFile(dir+"/"+name, []byte(content), 0o600))
	}
}

// RawSource returns the arguments that import the guest wiki from a libvirt definition.
func RawSource(t *testing.T, devices string) api.GuestImportArgs {
	dir := t.TempDir()
	WriteFiles(t, dir, map[string]string{"disk": string(PatternData), "wiki.xml": `<domain type='kvm'>
  <name>wiki</name><memory unit='M'>48</memory><os><type>hvm</type></os>
  <devices><disk type='file'><source file='disk'/><target dev='vda'/></disk>` + devices + `</devices></domain>`})
	return api.GuestImportArgs{Source: dir + "/wiki.xml", VG: "vg_san"}
}

// NICWith returns the element of an interface.
func NICWith(mac, network string) string {
	return fmt.Sprintf("<interface type='network'><mac address='%s'/><source network='%s'/></interface>", mac, network)
}

// IsDefined reports whether vm1 is defined on a host.
func (r *Rig) IsDefined(h *cluster.Host) bool {
	all, err := new(domain.Definitions).Read(filepath.Join(h.Dir, "etc/libvirt/qemu"))
	require.NoError(r.T, err)
	for _, d := range all {
		if d.Name == "vm1" {
			return true
		}
	}
	return false
}

// ExtendVM1 defines vm1 on a host with additional children of <os> and <devices>.
func (r *Rig) ExtendVM1(h *cluster.Host, firmware, devices string) {
	r.T.Helper()
	doc := bytes.Replace(cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}), []byte("</os>"), []byte(firmware+"</os>"), 1)
	_, err := h.Virt.Define(ctx, bytes.Replace(doc, []byte("</devices>"), []byte(devices+"</devices>"), 1))
	require.NoError(r.T, err)
}

// RunsOn waits until vm1 runs on one host, which has its volume exclusively, and on no other.
func (r *Rig) RunsOn(h *cluster.Host) {
	r.T.Helper()
	require.Eventually(r.T, func() bool {
		for _, each := range r.Cluster.Hosts {
			each.Engine().Kick()
			want := "off"
			if each == h {
				want = "ex"
			}
			if r.State(each, "vg_san/vm1") != want || r.GuestState(each) != map[bool]string{true: "running", false: "shut off"}[each == h] {
				return false
			}
		}
		return true
	}, cluster.Patience, 5*time.Millisecond, "vm1 should run on %s", h.Name)
}

// GuestState returns libvirt's state of vm1 on a host.
func (r *Rig) GuestState(h *cluster.Host) string {
	r.T.Helper()
	all, err := h.Virt.List()
	require.NoError(r.T, err)
	for _, g := range all {
		if g.Name == "vm1" {
			return g.State
		}
	}
	return "shut off"
}

// StartVM1 starts vm1 on kvm-a, and waits until the host has settled.
func (r *Rig) StartVM1() {
	r.T.Helper()
	require.NoError(r.T, r.A.Virt.Start(ctx, "vm1"))
	cluster.AwaitSettled(r.T, r.A)
}

// RedefineVM1 defines vm1 with the given disks on all hosts.
func (r *Rig) RedefineVM1(disks ...cluster.Disk) {
	for _, h := range r.Cluster.Hosts {
		_, err := h.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), disks...))
		require.NoError(r.T, err)
	}
}

// Definition returns the definition of vm1 on kvm-a.
func (r *Rig) Definition() *domain.Domain {
	r.T.Helper()
	all, err := new(domain.Definitions).Read(r.A.Dir + "/etc/libvirt/qemu")
	require.NoError(r.T, err)
	for _, d := range all {
		if d.Name == "vm1" {
			return d
		}
	}
	r.T.Fatal("vm1 is not defined")
	return nil
}

// RemoveDefinition removes the file that defines vm1 on a host.
func (r *Rig) RemoveDefinition(h *cluster.Host) {
	r.T.Helper()
	require.NoError(r.T, os.Remove(filepath.Join(h.Dir, "etc/libvirt/qemu/vm1.xml")))
}

// undefineElsewhere leaves vm1 defined only on kvm-a.
func (r *Rig) undefineElsewhere() {
	for _, h := range r.Cluster.Hosts {
		if h != r.A {
			r.RemoveDefinition(h)
		}
	}
}

// Save gives vm1 a managed-save image on a host.
func (r *Rig) Save(h *cluster.Host) (image string) {
	r.T.Helper()
	require.NoError(r.T, os.MkdirAll(h.SavedDir(), 0o755))
	image = filepath.Join(h.SavedDir(), "vm1.save")
	require.NoError(r.T, os.WriteFile(image, nil, 0o600))
	return image
}

// EditDefinitions is 'virsh edit vm1' on all hosts.
func (r *Rig) EditDefinitions(pattern, replacement string) {
	r.T.Helper()
	for _, h := range r.Cluster.Hosts {
		doc, re := cluster.HostFile(h, VM1Definition), regexp.MustCompile(pattern)
		require.Regexp(r.T, re, doc)
		r.DefineOn(h, []byte(re.ReplaceAllString(doc, replacement)))
	}
}

// DefineOn is 'virsh define' of vm1 on one host.
func (r *Rig) DefineOn(h *cluster.Host, doc []byte) {
	r.T.Helper()
	_, err := h.Virt.Define(ctx, doc)
	require.NoError(r.T, err)
}

// RunOnce starts and destroys vm1 on a host.
func (r *Rig) RunOnce(h *cluster.Host) {
	r.T.Helper()
	require.NoError(r.T, h.Virt.Start(ctx, "vm1"))
	require.NoError(r.T, h.Virt.Destroy(ctx, "vm1"))
}

// StartOn starts vm1 on a host.
func (r *Rig) StartOn(h *cluster.Host) {
	r.T.Helper()
	require.NoError(r.T, h.Virt.Start(ctx, "vm1"))
}
