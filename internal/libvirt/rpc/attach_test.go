package rpc

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAttachAndResize(t *testing.T) {
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir})
	dom := xdr("vm1", [16]byte{1, 2, 3}, uint32(5))
	d := Disk{Device: "/dev/vg2/l&v", Target: "vdb", Format: "qcow2", ReadOnly: true, Secret: "s1"}
	doc := `<disk type="block" device="disk">
  <driver name="qemu" type="qcow2"></driver>
  <source dev="/dev/vg2/l&amp;v">
    <encryption format="luks">
      <secret type="passphrase" uuid="s1"></secret>
    </encryption>
  </source>
  <target dev="vdb" bus="virtio"></target>
  <readonly></readonly>
</disk>`
	f.set(procGetXML, xdr("<domain><iothreads>1</iothreads></domain>"))
	tuned := strings.NewReplacer("></driver>", ` cache="none" io="native" iothread="1"/>`, "></secret>", "/>", "></target>", "/>", "></readonly>", "/>").Replace(doc)
	require.NoError(t, v.AttachDisk(ctx, uuid, d, InGuest))
	assert.Equal(t, request{"libvirt-sock", procAttachDevice, xdr(dom, tuned, uint32(1))}, f.last(procAttachDevice))
	require.NoError(t, v.AttachDisk(ctx, uuid, d, InDefinition))
	assert.Equal(t, xdr(dom, tuned, uint32(2)), f.last(procAttachDevice).args)
	require.NoError(t, v.DetachDisk(ctx, uuid, d, InGuest))
	assert.Equal(t, request{"libvirt-sock", procDetachDevice, xdr(dom, doc, uint32(1))}, f.last(procDetachDevice))
	require.NoError(t, v.BlockResize(ctx, uuid, "vda", 1<<40))
	assert.Equal(t, request{"libvirt-sock", procBlockResize, xdr(dom, "vda", uint64(1<<40), uint32(1))}, f.last(procBlockResize))

	f.set(procAttachDevice, libvirtError{38, "Cannot access storage file '/dev/vg2/lv': No such file or directory"})
	require.EqualError(t, v.AttachDisk(ctx, uuid, d, InGuest), "cannot attach /dev/vg2/l&v as disk vdb (live): Cannot access storage file '/dev/vg2/lv': No such file or directory")
	for target, bus := range map[string]string{"vda": "virtio", "sdb": "scsi", "hdc": "ide", "xvda": "xen"} {
		assert.Equal(t, bus, Disk{Target: target}.bus())
	}
}

func TestChangeMedium(t *testing.T) {
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir})
	f.set(procGetXML, xdr(`<domain><devices><disk type='file' device='cdrom'><driver name='qemu' type='qcow2' cache='none'/>
		<source file='/old' startupPolicy='optional'/><backingStore type='file'><source file='/older'/></backingStore>
		<target dev='sda' bus='sata' tray='open'/><boot order='2'/></disk></devices></domain>`))
	_, err := v.Drive(ctx, uuid, "sdb", InGuest)
	require.ErrorContains(t, err, "no such drive")
	drive, err := v.Drive(ctx, uuid, "sda", InDefinition)
	require.NoError(t, err)
	for want, medium := range map[string]Disk{`<disk type="file"`: {}, `dev="/dev/vg/iso"`: {Device: "/dev/vg/iso", Format: "raw"}} {
		element, err := WithMedium(drive, medium)
		require.NoError(t, err)
		for _, part := range []string{want, `type="raw" cache="none"`, `bus="sata">`, `order="2"`, `startupPolicy="optional"`} {
			assert.Contains(t, element, part)
		}
		assert.NotContains(t, element, "/old")
		require.NoError(t, v.UpdateDrive(ctx, uuid, element, InGuest))
		assert.Equal(t, xdr("vm1", [16]byte{1, 2, 3}, uint32(5), element, uint32(1)), f.last(procUpdateDevice).args)
	}
}
