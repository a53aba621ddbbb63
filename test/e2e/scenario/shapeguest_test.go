//go:build e2e

package scenario

import (
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
	"virtlvm/test/shapes"
)

const (
	shapeDiskSize = 8 << 20
	shapeBlock    = 4096
	shapeKey      = "--object secret,id=key,data=" + shapes.Passphrase
)

// blocks is the content of a disk: the byte that fills each written block, by its offset.
type blocks map[int64]byte

// contents are the blocks of a guest's disks, by target.
type contents map[string]blocks

func (c contents) clone() contents {
	copied := contents{}
	for target, b := range c {
		copied[target] = maps.Clone(b)
	}
	return copied
}

// shapeGuest is the guest of a cell, and the model of what it must contain.
type shapeGuest struct {
	*env
	cell
	prefix   string // of the names of all its guests and volumes
	name     string
	dir      string        // for its files and backups, on all hosts
	home     *cluster.Host // where it runs or last ran
	up       bool
	data     contents
	writes   int
	settings shapes.Settings
	// seen are the volumes that its definitions have named, and released those that a command has left to the administrator.
	seen, released map[string]bool
	saved          map[string]contents // by the name of a snapshot or the ID of a backup
	backups        []string
}

// reference writes the expected content of a disk to a raw file, and returns the file's path on the hosts.
func (g *shapeGuest) reference(target string, content blocks) string {
	file := g.dir + "/reference-" + target
	f, err := os.Create(g.c.SharedPath(file))
	require.NoError(g, err)
	defer f.Close()
	require.NoError(g, f.Truncate(shapeDiskSize))
	_, err = f.Write(cluster.IdleBootSector())
	require.NoError(g, err)
	for offset, value := range content {
		_, err := f.WriteAt(slices.Repeat([]byte{value}, shapeBlock), offset)
		require.NoError(g, err)
	}
	return file
}

// nextBlock adds a block to the model of a disk. Each lies in another cluster.
func (g *shapeGuest) nextBlock(target string) (offset int64, value byte) {
	g.writes++
	offset, value = int64(1+g.writes*7%120)<<16, byte(1+g.writes%255)
	g.data[target][offset] = value
	return offset, value
}

// create creates the guest's images as its tool would, and defines it on both hosts.
func (g *shapeGuest) create() {
	require.NoError(g, os.MkdirAll(g.c.SharedPath(g.dir+"/backups"), 0o755))
	dom, err := g.shape.Domain(g.name, cluster.Guest{Name: fmt.Sprint(g.name, os.Getpid())}.UUID())
	require.NoError(g, err)
	script := "set -e\n"
	for i := range dom.Devices.Disks {
		script += g.createDisk(&dom.Devices.Disks[i])
	}
	doc, err := dom.Marshal()
	require.NoError(g, err)
	g.define(g.b, g.define(g.a, doc, script), "")
	if g.shape.Registered {
		require.Empty(g, g.submit(g.a, api.KindGuestRegister, api.RegisterArgs{Guest: g.name}).Error)
	}
	g.settings = g.readSettings(g.a, g.name)
}

// define runs a script, defines the guest and returns the definition as libvirt has completed it.
func (g *shapeGuest) define(h *cluster.Host, doc, script string) string {
	virsh := fmt.Sprintf("virsh -q 'pool-refresh %s; define /dev/stdin; dumpxml --inactive --security-info %s'", shapes.Pool, g.name)
	r, err := h.RunInput(g.ctx, script+virsh, strings.NewReader(doc))
	require.NoError(g, err)
	require.Zero(g, r.Exit, r.Output())
	return r.Stdout
}

// createDisk sets the source of a disk, and returns the commands that create it.
func (g *shapeGuest) createDisk(d *libvirtxml.DomainDisk) string {
	target, image := d.Target.Dev, g.shape.Images[d.Target.Dev]
	if d.Device != "disk" && sourcePath(d.Source) == "" { // an empty drive
		return ""
	}
	g.data[target] = blocks{}
	g.nextBlock(target)
	name, format := g.name+"-"+target, d.Driver.Type
	top, allocate, finish := g.storage(d.Source, name, format, image)
	options := ""
	if image.Options != "" {
		options = " -o " + image.Options
	}
	if image.Compressed {
		options += " -c"
	}
	convert := "qemu-img convert " + shapeKey + " -f raw " + g.reference(target, g.data[target])
	fill := fmt.Sprintf("%s -O %s%s %s", convert, format, options, top)
	if strings.Contains(options, "luks") {
		fill = untilCalibrated(fill)
	}
	fill += "\n"
	if image.Backing != "" {
		var source libvirtxml.DomainDiskSource
		if d.Source.Block != nil {
			source.Block = &libvirtxml.DomainDiskSourceBlock{}
		}
		base, allocateBase, finishBase := g.storage(&source, name+"-base", image.Backing, shapes.Image{})
		offset, value := g.nextBlock(target)
		fill = fmt.Sprintf("%s -O %s %s\nqemu-img create -q -f qcow2%s -F %[2]s -b %[3]s %[5]s\n", convert, image.Backing, base, options, top)
		fill += fmt.Sprintf("qemu-io -f qcow2 -c 'write -q -P %d %d %d' %s\n", value, offset, shapeBlock, top)
		allocate, finish = allocate+allocateBase, finish+finishBase
		if image.Template {
			g.released[strings.TrimPrefix(base, "/dev/")] = true
			finish += fmt.Sprintf("virtlvm volume template %s --format %s >/dev/null\n", strings.TrimPrefix(base, "/dev/"), image.Backing)
		}
	}
	if image.Snapshot {
		fill += "qemu-img snapshot -c installed " + top + "\n"
	}
	if d.Source.File != nil && len(d.Source.File.SecLabel) > 0 {
		finish += "chown libvirt-qemu " + top + "*\n"
	}
	return allocate + fill + finish
}

// storage sets a source to a new LV or file. It returns its path, and the commands to run before and after it is filled.
func (g *shapeGuest) storage(s *libvirtxml.DomainDiskSource, name, format string, image shapes.Image) (file, allocate, finish string) {
	switch {
	case s.Volume != nil:
		s.Volume.Volume = name
		return poolDir + "/" + name, "", ""
	case s.Block == nil:
		if image.File != "" {
			name = image.File
		}
		if s.File == nil {
			s.File = &libvirtxml.DomainDiskSourceFile{}
		}
		s.File.File = g.dir + "/" + name
		return s.File.File, "", ""
	}
	size, tags := 3*shapeDiskSize, ""
	if format == "raw" {
		size = shapeDiskSize
	}
	if image.Small || image.Thin {
		size = shapeDiskSize / 2
	}
	if image.Thin {
		tags = fmt.Sprint(" --addtag virtlvm.thin --addtag virtlvm.format=qcow2 --addtag virtlvm.size=", shapeDiskSize)
	}
	s.Block.Dev = "/dev/" + cluster.VG + "/" + name
	allocate = fmt.Sprintf("lvcreate -qq -y -aey -L %db -n %s%s %s >/dev/null\n", size, name, tags, cluster.VG)
	// The pool refresh of another cell can have it open for a moment.
	return s.Block.Dev, allocate, fmt.Sprintf("lvchange -an %s || { sleep 2; lvchange -an %[1]s; }\n", s.Block.Dev)
}

// sourcePath returns the path of an image on the hosts, or "" if there is none.
func sourcePath(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s == nil:
	case s.Block != nil:
		return s.Block.Dev
	case s.File != nil:
		return s.File.File
	case s.Volume != nil:
		return poolDir + "/" + s.Volume.Volume
	}
	return ""
}

// remains returns the volumes that are named after the cell's guests or were used by them.
func (g *shapeGuest) remains() []string {
	return slices.DeleteFunc(g.volumeNames(), func(name string) bool {
		record := strings.TrimPrefix(path.Base(name), "virtlvm-record-")
		return !g.seen[name] && !g.seen[record] && !strings.Contains(name, g.prefix)
	})
}

// discard removes whatever is left of the cell, also after a failure.
func (g *shapeGuest) discard() {
	if g.Failed() {
		for _, h := range g.hosts {
			_, err := h.Run(g.ctx, fmt.Sprintf(`virtlvm backup policy delete %[1]s
for g in $(virsh -q list --all --name | grep ^%[1]s); do
	virtlvm guest stop $g --force; virtlvm guest delete $g --yes || virsh -q undefine $g --nvram --checkpoints-metadata
done`, g.prefix))
			require.NoError(g, err)
		}
	}
	if left := g.remains(); len(left) > 0 {
		g.await(g.a, "lvremove -qq -y "+strings.Join(left, " "))
	}
	g.must(g.a, fmt.Sprintf("rm -rf %s %s/%s*", g.dir, poolDir, g.prefix))
}
