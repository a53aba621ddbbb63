package volume

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// property is a state of vg_san/vm1, the volume that every command of the matrix is applied to.
type property struct {
	name   string
	driver string // of QEMU
	create string // options of qemu-img create
	// after is a qemu-img command that completes the image; IMAGE stands for its file.
	after string
	// devices and os are the XML of guest vm1.
	devices, os string
	// overlay is the header of vg_san/top, if that depends on the volume.
	overlay string
	// refusal matches the reason of each refused command.
	refusal string
}

func diskXML(lv, format, inner string) string {
	return fmt.Sprintf("<disk type='block' device='disk'><driver name='qemu' type='%s' cache='none'/>"+
		"<source dev='/dev/vg_san/%s'>%s</source><target dev='vda' bus='virtio'/></disk>", format, lv, inner)
}

func properties() []property {
	const (
		secret = "<encryption format='luks'><secret type='passphrase' uuid='" + rig.DiskSecret + "'/></encryption>"
		luks   = "encrypt.format=luks,encrypt.key-secret=s,encrypt.iter-time=1"
		rebase = "rebase -u -F raw -b /dev/vg_san/base --object " + rig.KeyObject + " --image-opts driver=qcow2,file.filename=IMAGE"
	)
	qcow2, top := diskXML("vm1", "qcow2", ""), diskXML("top", "qcow2", "")
	return []property{
		{name: "Raw", driver: "raw", devices: diskXML("vm1", "raw", "")},
		{name: "qcow2 with creation options", driver: "qcow2", create: "cluster_size=128k,extended_l2=on", devices: qcow2},
		{
			name: "LUKS on raw", driver: "luks", create: "key-secret=s,iter-time=1", devices: diskXML("vm1", "raw", secret), refusal: "is encrypted",
		},
		{name: "LUKS in qcow2", driver: "qcow2", create: luks, devices: diskXML("vm1", "qcow2", secret), refusal: "is encrypted"},
		{name: "Backing chain", driver: "qcow2", after: rebase, devices: qcow2, refusal: "has the backing image"},
		{name: "LUKS above a template", driver: "qcow2", create: luks, after: rebase + ",encrypt.key-secret=s", devices: diskXML("vm1", "qcow2",
			secret), refusal: "is encrypted"},
		{name: "Dirty bitmaps", driver: "qcow2", after: "bitmap --add IMAGE b1", devices: qcow2, refusal: "dirty bitmaps"},
		{name: "Internal snapshots", driver: "qcow2", after: "snapshot -c s1 IMAGE", devices: qcow2, refusal: "internal snapshots"},
		{
			name: "External data file", driver: "qcow2", create: "data_file=IMAGE.data", after: "amend -o data_file=/dev/vg_san/base IMAGE",
			devices: qcow2, refusal: "external data file",
		},
		{
			name: "Is a backing image", driver: "raw", overlay: "backing_fmt=raw,backing_file=/dev/vg_san/vm1", devices: top,
			refusal: "backing|has no disk",
		},
		{
			name: "Is a data file", driver: "raw", overlay: "data_file=/dev/vg_san/vm1",
			devices: diskXML("top", "qcow2", "<dataStore type='block'><format type='raw'/><source dev='/dev/vg_san/vm1'/></dataStore>"),
			refusal: "data file|not as the top image|has no disk",
		},
		{name: "Is NVRAM", driver: "raw", os: "<nvram type='block'><source dev='/dev/vg_san/vm1'/></nvram>", refusal: "nvram"},
		{
			name: "Is TPM state or another device", driver: "raw",
			devices: "<tpm model='tpm-tis'><backend type='emulator' version='2.0'><source type='file' path='/dev/vg_san/vm1'/></backend></tpm>",
			refusal: "tpm",
		},
		{name: "Unsupported image", driver: "raw", devices: diskXML("vm1", "raw",
			"<slices><slice type='storage' offset='512' size='4096'/></slices>"), refusal: "does not support"},
	}
}

// The images have 4 MiB: the first MiB comes from the backing image, if there is one, and the second has guestByte.
const (
	matrixSize = 4 << 20
	guestByte  = 0x51
	baseByte   = 0x42
)

// build creates the image and its overlay once, with the real tools.
func (p property) build(t *testing.T) (image, overlay []byte) {
	path := filepath.Join(t.TempDir(), "image")
	img := func(args string) {
		rig.QEMUTool(t, strings.Fields("qemu-img "+strings.ReplaceAll(args, "IMAGE", path))...)
	}
	read := func() []byte {
		require.NoError(t, os.Truncate(path, rig.Size))
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		return data
	}
	img(fmt.Sprintf("create --object %s -f %s -o %s IMAGE %d", rig.KeyObject, p.driver, cmp.Or(p.create, "preallocation=off"), matrixSize))
	opts, _ := (&rig.RealImages{Rig: &rig.Rig{T: t}}).Open(path, p.driver)
	rig.QEMUTool(t, "qemu-io", "--object", rig.KeyObject, "--image-opts", opts, "-c", fmt.Sprintf("write -P %d 1M 1M", guestByte))
	if p.after != "" {
		img(p.after)
	}
	switch image = read(); {
	case p.overlay == "":
		return image, nil
	case strings.HasPrefix(p.overlay, "data_file"):
		img("create -f qcow2 -o data_file=IMAGE.data IMAGE 4M")
		img("amend -o " + p.overlay + " IMAGE")
	default:
		img("create -u -f qcow2 -o " + p.overlay + " IMAGE 4M")
	}
	return image, read()
}

// cell is one command applied to one property.
type cell struct {
	*rig.Rig
	property
	image []byte
}

func guestXML(name string, n int, os, devices string) []byte {
	return fmt.Appendf(nil, "<domain type='qemu'><name>%s</name><uuid>%s</uuid><os><type>hvm</type>%s</os><devices>%s</devices></domain>",
		name, cluster.UUID(n), os, devices)
}

func newCell(t *testing.T, p property, image, overlay []byte) cell {
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r, Driver: p.driver}
	r.AddVolume("vg_san", "base", matrixSize)
	r.AddVolume("vg_san", "top", rig.Size)
	for name, data := range map[string][]byte{"vm1": image, "top": overlay, "base": bytes.Repeat([]byte{baseByte}, 1<<20)} {
		require.NoError(t, os.WriteFile(r.Data("vg_san/"+name), data, 0o600))
	}
	for _, h := range r.Cluster.Hosts {
		r.PutFile(h, "/usr/bin/swtpm", "")
		r.PutFile(h, "/secrets/"+rig.DiskSecret, rig.DiskPassphrase)
		_, err := h.Virt.Define(ctx, guestXML("vm1", 1, p.os, p.devices))
		require.NoError(t, err)
	}
	cluster.Define(t, r.A, "other", 2, cluster.Disk{Path: "base"})
	return cell{r, p, image}
}

// holds checks that an image has the guest's data and, unless edit changes them, all properties of the original.
func (c cell) holds(path, driver string, edit func(*rig.ImageInfo)) {
	original := filepath.Join(c.T.TempDir(), "original")
	require.NoError(c.T, os.WriteFile(original, c.image, 0o600))
	_, want := c.Images.Open(original, c.driver)
	opts, got := c.Images.Open(path, driver)
	argv := []string{"qemu-io", "-r", "--object", rig.KeyObject, "--image-opts", opts, "-c", fmt.Sprintf("read -P %d 1M 512k", guestByte)}
	if want.Backing != "" {
		argv = append(argv, "-c", fmt.Sprintf("read -P %d 0 1M", baseByte))
	}
	rig.QEMUTool(c.T, argv...)
	if edit != nil {
		edit(&want)
	}
	assert.Equal(c.T, want, got)
	data, err := os.ReadFile(c.Images.File(path))
	require.NoError(c.T, err)
	assert.Equal(c.T, !want.Encrypted, bytes.Contains(data, bytes.Repeat([]byte{guestByte}, 64)), "clear text")
}

func (c cell) unchanged() {
	from := 0
	if c.driver == "raw" {
		from = 4096 // the fake guest writes there
	}
	content := c.Content("vg_san/vm1")
	if c.driver == "qcow2" { // a start sets the run mark of an overlay
		const compatibleFeatures, end = 80, 88
		copy(content[compatibleFeatures:end], c.image[compatibleFeatures:end])
	}
	assert.True(c.T, bytes.Equal(c.image[from:], content[from:]), "the volume has changed")
}

func (c cell) resized(size int64) {
	if c.driver != "qcow2" {
		size = int64(len(c.Content("vg_san/vm1")))
		assert.NotEqual(c.T, int64(rig.Size), size)
	}
	c.holds("/dev/vg_san/vm1", c.driver, func(i *rig.ImageInfo) {
		if c.driver == "luks" {
			size -= rig.Size - i.Size
		}
		i.Size = size
	})
}

func (c cell) movedEverywhere() {
	c.holds("/dev/vg_two/vm1", c.driver, nil)
	_ = c.A.Virt.Destroy(ctx, "vm1") // if it runs
	for _, h := range []*cluster.Host{c.B, c.A} {
		require.NoError(c.T, h.Virt.Start(ctx, "vm1"))
		assert.Equal(c.T, "ex", c.State(h, "vg_two/vm1"))
		require.NoError(c.T, h.Virt.Destroy(ctx, "vm1"))
	}
}

func (c cell) otherFormat() string {
	if c.driver == "qcow2" {
		return "raw"
	}
	return "qcow2"
}

// attachedTo checks the format and the secret of a guest's last disk.
func (c cell) attachedTo(guest string) {
	doc, err := os.ReadFile(filepath.Join(c.A.Dir, "etc/libvirt/qemu", guest+".xml"))
	require.NoError(c.T, err)
	d, err := domain.Parse(doc)
	require.NoError(c.T, err)
	source := d.Disks[len(d.Disks)-1].Source
	assert.Equal(c.T, strings.Replace(c.driver, "luks", "raw", 1), source.Format)
	assert.Equal(c.T, strings.Contains(c.devices, rig.DiskSecret),
		source.Encryption != nil && source.Encryption.Secrets[0].UUID == rig.DiskSecret)
	c.unchanged()
}

// operation is a column of the matrix.
type operation struct {
	kind   string
	args   any
	before func()
	verify func()
}

func (c cell) operations() map[string]operation {
	const vm1 = "vg_san/vm1"
	attach := api.AttachArgs{Guest: "other", Volume: vm1, Config: true}
	grow, grown := api.ResizeArgs{Volume: vm1, Size: 16 << 20}, func() { c.resized(16 << 20) }
	file := filepath.Join(c.T.TempDir(), "snapshot")
	onB := func() { assert.Equal(c.T, "off", c.State(c.A, vm1)); c.unchanged() }
	flatten, flat := api.FlattenArgs{Volume: vm1}, func() { c.holds("/dev/"+vm1, c.driver, func(i *rig.ImageInfo) { i.Backing = "" }) }
	return map[string]operation{
		"Flatten":      {api.KindVolumeFlatten, flatten, nil, flat},
		"Flatten live": {api.KindVolumeFlatten, flatten, c.StartVM1, flat},
		"Overlay": {api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/clone", Backing: vm1}, func() {
			_, err := c.A.Run("lvchange", "--addtag", model.TagShared, vm1)
			require.NoError(c.T, err)
		}, func() {
			assert.Contains(c.T, string(rig.QEMUTool(c.T, "qemu-img", "info", c.Data("vg_two/clone"))), "backing file format: "+c.driver)
			c.unchanged()
		}},
		"Grow":      {api.KindVolumeResize, grow, nil, grown},
		"Grow live": {api.KindVolumeResize, grow, c.StartVM1, grown},
		"Shrink":    {api.KindVolumeResize, api.ResizeArgs{Volume: vm1, Size: 2 << 20, Shrink: true}, nil, func() { c.resized(2 << 20) }},
		"Copy":      {api.KindVolumeCopy, rig.CopyArgs, nil, func() { c.holds("/dev/vg_two/copy", c.driver, nil) }},
		"Convert": {api.KindVolumeCopy, api.CopyArgs{Source: vm1, Destination: "vg_two/copy", ToFormat: c.otherFormat()}, nil, func() {
			c.holds("/dev/vg_two/copy", c.otherFormat(), func(i *rig.ImageInfo) {
				i.ClusterSize = map[string]int{"qcow2": 64 << 10}[c.otherFormat()]
			})
		}},
		"Move":      {api.KindVolumeMove, rig.MoveArgs, nil, c.movedEverywhere},
		"Move live": {api.KindVolumeMove, rig.MoveArgs, c.StartVM1, c.movedEverywhere},
		"Volume snapshot": {api.KindVolumeSnapshot, api.SnapshotArgs{Volume: vm1, To: file}, nil, func() {
			c.holds(file, c.driver, func(i *rig.ImageInfo) {
				if !i.Encrypted {
					i.Backing = ""
				}
			})
		}},
		"Volume snapshot live": {api.KindVolumeSnapshot, rig.SnapshotArgs, c.StartVM1, func() {
			c.holds("/dev/vg_two/snap", c.driver, func(i *rig.ImageInfo) { i.Backing, i.Snapshots, i.Specific.Data.Bitmaps = "", nil, nil })
			c.unchanged()
		}},
		"Attach": {api.KindGuestAttach, attach, nil, func() { c.attachedTo("other") }},
		"Detach": {api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: vm1}, func() { rig.Undefine(c.T, c.B) }, func() {
			if w, err := c.Ask(c.A, api.KindGuestAttach, attach); err != nil {
				require.ErrorContains(c.T, err, "external data file")
			} else if assert.Equal(c.T, command.Done, w.End().Outcome) {
				c.attachedTo("other")
			}
		}},
		"Erase": {api.KindVolumeErase, api.EraseArgs{Volume: vm1}, nil, func() {
			assert.True(c.T, bytes.Equal(make([]byte, rig.Size), c.Content(vm1)))
			assert.Equal(c.T, byte(baseByte), c.Content("vg_san/base")[0])
		}},
		"Delete":       {api.KindVolumeDelete, api.DeleteArgs{Volume: vm1}, func() { rig.Undefine(c.T, c.A) }, nil},
		"Migrate live": {api.KindGuestMigrate, rig.MigrateArgs, c.StartVM1, onB},
		"Migrate cold": {api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}, func() { rig.Undefine(c.T, c.B) }, func() {
			require.NoError(c.T, c.B.Virt.Start(ctx, "vm1"))
			onB()
		}},
	}
}

func (c cell) run(op operation, refused bool) {
	if op.before != nil {
		op.before()
	}
	w, err := c.Ask(c.A, op.kind, op.args)
	if refused { // by the plan, which changes nothing
		require.Error(c.T, err)
		if op.kind != api.KindVolumeDelete {
			assert.Regexp(c.T, c.refusal, err.Error())
		} else {
			require.ErrorContains(c.T, err, "guest vm1, which is defined on kvm-b")
		}
		c.unchanged()
		return
	}
	require.NoError(c.T, err)
	assert.NotContains(c.T, string(w.Command.Plan), rig.DiskPassphrase)
	w.Tick = func(command.Status) { // if there is such a job
		if c.CompletePull(c.A, "vm1", "vda") != nil {
			_ = c.A.Virt.CatchUp(ctx, "vm1", "vda")
		}
	}
	v := w.End()
	require.Equal(c.T, command.Done, v.Outcome, v.Reason)
	op.verify()
}

// operationNames are the keys of cell.operations.
func operationNames() []string {
	return []string{
		"Grow", "Grow live", "Shrink", "Flatten", "Flatten live", "Erase", "Delete",
		"Overlay", "Copy", "Convert", "Volume snapshot", "Volume snapshot live",
		"Move", "Move live", "Attach", "Detach", "Migrate live", "Migrate cold",
	}
}

// documentedRefusals returns the operations that the table in the manual refuses for a property.
func documentedRefusals(t *testing.T, property string, operations []string) []string {
	doc, err := os.ReadFile("../../../docs/reference/storage.md")
	require.NoError(t, err)
	_, row, found := strings.Cut(string(doc), "\n| "+property+" | ")
	require.True(t, found, "the manual has no row for %s", property)
	row, _, _ = strings.Cut(row, " |\n")
	row, listsAllowed := strings.CutPrefix(row, "all but ")
	listed := strings.Split(row, ", ")

	var known, refused []string
	for _, name := range operations {
		known = append(known, strings.ToLower(name))
		if slices.Contains(listed, strings.ToLower(name)) != listsAllowed {
			refused = append(refused, name)
		}
	}
	require.Subset(t, known, listed)
	return refused
}

// Every command preserves each property or refuses, as the manual says. Under the race detector each row runs one
// command; make test runs all of them without it.
func TestStorageMatrix(t *testing.T) {
	suite.Sweep(t)
	_, err := exec.LookPath("qemu-img")
	require.NoError(t, err, "install the package qemu-utils")
	for row, p := range properties() {
		t.Run(p.name, func(t *testing.T) {
			image, overlay := p.build(t)
			refused := documentedRefusals(t, p.name, operationNames())
			for column, name := range operationNames() {
				if suite.Sampled() && column != row {
					continue
				}
				t.Run(name, func(t *testing.T) {
					c := newCell(t, p, image, overlay)
					all := c.operations()
					require.ElementsMatch(t, operationNames(), slices.Collect(maps.Keys(all)))
					c.run(all[name], slices.Contains(refused, name))
				})
			}
		})
	}
}
