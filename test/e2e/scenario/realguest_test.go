//go:build e2e

package scenario

import (
	"fmt"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

const (
	realSecret = "7ea10000-2222-4333-8444-555555555555"
	realKey    = "--object secret,id=key,data=test"
	realNVRAM  = "/var/lib/libvirt/qemu/nvram/real_VARS.fd"
)

// defineWith defines a guest with the given children of <os> and <devices>.
func (e *env) defineWith(h *cluster.Host, name, firmware, devices string) {
	e.Helper()
	doc := fmt.Sprintf(`<domain type='qemu'><name>%s</name><uuid>%s</uuid><memory unit='MiB'>48</memory>
		<os><type arch='x86_64' machine='pc'>hvm</type>%s</os><features><acpi/></features>
		<devices>%s<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>`,
		name, cluster.Guest{Name: name}.UUID(), firmware, devices)
	e.must(h, "echo "+cluster.Quote(doc)+" | virsh -q define /dev/stdin")
}

// defineRealGuest defines a guest on A with UEFI, a TPM and an encrypted overlay of a template.
func (e *env) defineRealGuest(guest string, base, top cluster.Volume) {
	e.Helper()
	for _, h := range e.hosts {
		e.must(h, fmt.Sprintf(`echo "<secret private='yes'><uuid>%[1]s</uuid></secret>" | virsh -q 'secret-define /dev/stdin; secret-set-value %[1]s --base64 dGVzdA=='`, realSecret))
	}
	createTop := fmt.Sprintf("qemu-img create -q %s -f qcow2 -b %s -F qcow2 "+
		"-o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10 %s 32M", realKey, base.Path(), top.Path())
	e.must(e.a, fmt.Sprintf(`set -e; lvchange -aey %[1]s %[2]s
		qemu-img create -q -f qcow2 %[1]s 16M
		qemu-io -f qcow2 -c 'write -P 0x42 4M 1M' %[1]s
		%[3]s
		lvchange -an %[1]s %[2]s
		lvchange --addtag virtlvm.shared %[1]s`, base.Path(), top.Path(), untilCalibrated(createTop)))
	e.defineWith(e.a, guest,
		`<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
		<nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>`+realNVRAM+`</nvram>`,
		`<disk type='block' device='disk'><driver name='qemu' type='qcow2' cache='none'/><target dev='vda' bus='virtio'/>
		<source dev='`+top.Path()+`'><encryption format='luks'><secret type='passphrase' uuid='`+realSecret+`'/></encryption></source></disk>
		<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>`)
	// The variables must differ from the template, from which libvirt would recreate a lost file.
	e.must(e.a, "cp /usr/share/OVMF/OVMF_VARS_4M.ms.fd "+realNVRAM)
}

// realGuest takes that guest through live migration, resize, live move and cold move. It stays paused, so its
// NVRAM and TPM state must never change.
func realGuest(e *env) {
	const guest = "real"
	e.second()
	volumes, err := e.c.CreateVolumes(e.ctx, 48, "realbase", "realtop")
	require.NoError(e, err)
	base, top := volumes[0], volumes[1]
	defer func() {
		for _, h := range e.hosts {
			e.must(h, fmt.Sprintf("virsh -q 'destroy %[1]s; undefine %[1]s --nvram; secret-undefine %[2]s'; rm -f %[3]s*", guest, realSecret, realNVRAM))
		}
		e.released(base, top)
		require.NoError(e, e.c.RemoveVolumes(e.ctx, base, top))
	}()
	e.defineRealGuest(guest, base, top)
	tpm := "/var/lib/libvirt/swtpm/" + cluster.Guest{Name: guest}.UUID() + "/tpm2"
	checksums := "sha256sum " + realNVRAM + " " + tpm + "/tpm2-00.permall"
	owners := "stat -c '%n %U %G %a' " + tpm + " " + tpm + "/*"

	e.must(e.a, "virsh -q start --paused "+guest)
	require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, 'Q', 1<<20, 1<<20))
	state := e.must(e.a, checksums)

	e.Log(e.must(e.a, "virtlvm guest move "+guest+" --to-host "+e.b.Name))
	e.alone(e.b, top)
	require.Equal(e, state, e.must(e.b, checksums))

	e.Log(e.must(e.a, "virtlvm volume resize "+top.Full()+" --size 64M"))
	require.NoError(e, e.b.WriteDisk(e.ctx, guest, 0, 'Q', 63<<20, 1<<20))
	e.Log(e.must(e.a, "virtlvm volume move "+top.Full()+" --to-vg "+cluster.Second))
	moved := e.inSecond(top.Name)
	e.alone(e.b, moved)
	require.NoError(e, e.b.WriteDisk(e.ctx, guest, 0, 'Q', 8<<20, 1<<20))
	e.destroy(e.b, guest)
	e.released(moved)

	e.must(e.a, "rm -f "+realNVRAM) // left by the live migration; it would hide a missing copy
	access := e.must(e.b, owners)
	e.Log(e.must(e.a, "virtlvm guest move "+guest+" --to-host "+e.a.Name))
	require.Equal(e, access, e.must(e.a, owners))
	e.must(e.b, "test ! -e "+tpm+" && test ! -e "+realNVRAM)

	e.must(e.a, "virsh -q start --paused "+guest)
	require.Equal(e, state, e.must(e.a, checksums))
	e.must(e.a, "qemu-io -r -U "+realKey+" --image-opts driver=qcow2,encrypt.key-secret=key,file.filename="+moved.Path()+
		" -c 'read -P 0x42 4M 1M' -c 'read -P 0x51 1M 1M' -c 'read -P 0x51 8M 1M' -c 'read -P 0x51 63M 1M'")
	require.Equal(e, "0", e.must(e.a, "grep -ac QQQQQQQQQQQQQQQQQQQQQQQQ "+moved.Path()+" || true"), "clear text on %s", moved.Full())
}

// cdMedia inserts, replaces and ejects the medium of a running guest's CD drive.
func cdMedia(e *env) {
	const guest = "cd"
	e.defineWith(e.a, guest, "", "<disk type='file' device='cdrom'><target dev='hdc' bus='ide'/><boot order='1'/></disk>")
	e.must(e.a, "virsh -q start --paused "+guest)
	contains := func(medium string) {
		e.Helper()
		for _, option := range []string{"", " --inactive"} {
			require.Regexp(e, `^hdc\s+`+medium+`$`, e.must(e.a, "virsh -q domblklist "+guest+option))
		}
	}
	e.must(e.a, "virtlvm guest attach "+guest+" "+e.one.Full()+" --cdrom --live --config")
	contains(e.one.Path())
	e.holds(e.a, e.one, cluster.ModeSH)

	e.must(e.a, "virtlvm guest attach "+guest+" "+e.two.Full()+" --target hdc --live --config")
	contains(e.two.Path())
	e.released(e.one)

	e.must(e.a, "virtlvm guest detach "+guest+" hdc --live --config")
	contains("-")
	e.released(e.two)
}
