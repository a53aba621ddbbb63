package appliance

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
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

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
)

// files are the contents of a source by name. The content "-> TARGET" stands for a symbolic link.
type files map[string]string

// with returns a copy with pairs of names and contents. An empty content removes the file.
func (f files) with(changes ...string) files {
	f = maps.Clone(f)
	for pair := range slices.Chunk(changes, 2) {
		if f[pair[0]] = pair[1]; pair[1] == "" {
			delete(f, pair[0])
		}
	}
	return f
}

func (f files) directory(t *testing.T) string {
	dir := t.TempDir()
	for name, content := range f {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		if target, isLink := strings.CutPrefix(content, "-> "); isLink {
			require.NoError(t, os.Symlink(target, path))
		} else {
			require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		}
	}
	return dir
}

func (f files) tar(t testing.TB) string {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if target, isLink := strings.CutPrefix(f[name], "-> "); isLink {
			require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: target}))
			continue
		}
		require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(f[name]))}))
		_, err := w.Write([]byte(f[name]))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return out.String()
}

func qemuImg(t *testing.T, dir string, args ...string) {
	cmd := exec.Command("qemu-img", args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// image returns a disk of 1 MiB in a format, which qemu-img options may follow.
func image(t *testing.T, raw, format string) string {
	dir := files{"raw": raw}.directory(t)
	qemuImg(t, dir, strings.Fields("convert -f raw -O "+format+" raw image")...)
	data, err := os.ReadFile(dir + "/image")
	require.NoError(t, err)
	return string(data)
}

func randomDisk() string {
	data := make([]byte, 1<<20)
	_, _ = rand.Read(data[1<<19:])
	return string(data)
}

func flatDescriptor(extent string) string {
	return "# Disk DescriptorFile\nversion=1\nCID=1\nparentCID=ffffffff\ncreateType=\"vmfs\"\nRW 2048 VMFS \"" + extent + "\"\n"
}

// read also verifies the digests and checks the images, as a job does.
func read(t *testing.T, r Reader, source string) (Guest, error) {
	r.Files = &hostfile.FS{}
	g, err := r.Read(t.Context(), source)
	for _, d := range g.Digests {
		if err == nil {
			err = d.Verify(t.Context(), r.Files)
		}
	}
	for _, d := range g.Disks {
		if err == nil && !d.Blank() {
			err = d.Image.Check(t.Context(), r.Files)
		}
	}
	return g, err
}

// assertContent compares a disk, as qemu-img reads it in place, with raw data.
func assertContent(t *testing.T, d Disk, raw string) {
	t.Helper()
	fs := &hostfile.FS{}
	want, err := fs.Stat(t.Context(), files{"raw": raw}.directory(t)+"/raw")
	require.NoError(t, err)
	var out strings.Builder
	compare := qemuimg.Copy{From: qemuimg.Image{Name: qemuimg.JSONName(d.Image.Node(nil)), Format: d.Image.Format}, To: qemuimg.Image{Name: want.Ref(), Format: "raw"}}
	code, err := fs.Run(t.Context(), append(d.Image.Files(), want), compare.Compare(), &out, &out)
	require.NoError(t, err)
	assert.Zero(t, code, out.String())
	assert.NoError(t, fs.Unchanged(t.Context(), d.Image.File))
}

func TestReadOVA(t *testing.T) {
	first, second := randomDisk(), randomDisk()
	f := files{
		"shop/Shop.OVF": fixture(t, "vmware.ovf"), "shop/._Shop.OVF": "macOS", "shop/shop.cert": "signature",
		"shop/SYSTEM.VMDK": image(t, first, "vmdk -o subformat=streamOptimized"), "shop/app data.vmdk": image(t, second, "vmdk"),
	}
	f["shop/shop.mf"] = fmt.Sprintf("SHA1(Shop.OVF)= %X\r\nSHA256 (SYSTEM.VMDK) = %x\r\n\r\nSHA512(app data.vmdk)=%x",
		sha1.Sum([]byte(f["shop/Shop.OVF"])), sha256.Sum256([]byte(f["shop/SYSTEM.VMDK"])), sha512.Sum512([]byte(f["shop/app data.vmdk"])))
	packed, unpacked := files{`a,"b".OVA`: f.tar(t)}.directory(t), f.directory(t)
	for _, source := range []string{packed, packed + `/a,"b".OVA`, unpacked + "/shop", unpacked + "/shop/Shop.OVF"} {
		g, err := read(t, Reader{}, source)
		require.NoError(t, err)
		assert.Len(t, g.Digests, 2)
		assert.Contains(t, g.Dropped, "the signature, which was not verified")
		assertContent(t, g.Disks[0], first)
		assertContent(t, g.Disks[1], second)
	}
}

func TestReadMemberOfAnyFormat(t *testing.T) {
	raw := randomDisk()
	for _, format := range []string{"raw", "qcow2"} {
		f := files{"vm.ovf": fixture(t, "ovirt.ovf"), "group/image": image(t, raw, format), "z": "not a part of the disk"}
		g, err := read(t, Reader{}, files{"db.ova": f.tar(t)}.directory(t))
		require.NoError(t, err)
		assert.Equal(t, format, g.Disks[0].Image.Format)
		assertContent(t, g.Disks[0], raw)
	}
}

func vmwareDirectory(t *testing.T, raw string) files {
	sparse := image(t, raw, "vmdk")
	return files{
		"mail.vmx": fixture(t, "mail.vmx"), "mail.vmsd": `.encoding = "UTF-8"`, "spool.vmdk": sparse, "boot.vmdk": sparse,
		"system.vmdk": flatDescriptor("system-flat.vmdk"), "system-flat.vmdk": raw, "mail-aux.xml": "<ConfigRoot/>",
	}
}

func TestReadVMwareDirectory(t *testing.T) {
	raw := randomDisk()
	g, err := read(t, Reader{}, vmwareDirectory(t, raw).directory(t))
	require.NoError(t, err)
	require.Len(t, g.Disks, 3)
	for _, d := range g.Disks {
		assertContent(t, d, raw)
	}
}

func TestReadRefuses(t *testing.T) {
	raw := randomDisk()
	vmdk := image(t, raw, "vmdk -o subformat=streamOptimized")
	ovf := files{"lab.ovf": fixture(t, "virtualbox.ovf"), "system.vmdk": vmdk}
	ova := func(f files) files { return files{"lab.ova": f.tar(t)} }
	whole, vmx := ovf.tar(t), vmwareDirectory(t, raw)
	wrong := "= " + strings.Repeat("0", 40)
	overlay := t.TempDir()
	qemuImg(t, overlay, "create", "-f", "qcow2", "-u", "-F", "raw", "-b", "/etc/shadow", "image", "1M")
	backed, err := os.ReadFile(overlay + "/image")
	require.NoError(t, err)
	for _, tt := range []struct {
		want   string
		source files
	}{
		{"contains no .ova or .ovf", files{"a.vmdk": vmdk}},
		{"holds several machines", ovf.with("other.vmx", "x")},
		{"holds several machines", ova(ovf.with("other.ovf", "x"))},
		{"not an uncompressed tar archive", files{"lab.ova": "\x1f\x8b\x08" + raw}},
		{`ends within "system.vmdk"`, files{"lab.ova": whole[:len(whole)-2048]}},
		{"truncated or damaged", files{"lab.ova": whole[:len(whole)-1024-len(vmdk)-100]}},
		{`"system.vmdk", which is missing`, ova(ovf.with("system.vmdk", ""))},
		{"system.vmdk in .* is truncated or damaged", ova(ovf.with("system.vmdk", image(t, raw, "vmdk")[:1<<18], "z", raw))},
		{"but the descriptor states 9999999", ovf.with("lab.ovf", fixture(t, "virtualbox.ovf", `ovf:id="f1"`, `ovf:id="f1" ovf:size="9999999"`))},
		{"but its disk has 1048576", ovf.with("lab.ovf", fixture(t, "virtualbox.ovf", "system.vmdk", "a.raw"), "a.raw", raw[:4096])},
		{"declares it as raw", files{"a.xml": fixture(t, "wiki.xml", "wiki-sda", "a.vmdk", "qcow2", "raw"), "a.vmdk": vmdk}},
		{"a path outside the archive", ova(ovf.with("../x", "x"))},
		{"a path outside the archive", ova(ovf.with("/x", "x"))},
		{"link or special file", ova(ovf.with("system.vmdk", "-> /etc/shadow"))},
		{`contains "system.vmdk" twice`, ova(ovf.with("./system.vmdk", vmdk))},
		{"keeps its data in other files", ova(ovf.with("system.vmdk", flatDescriptor("flat"), "flat", raw))},
		{"compressed with gzip", ovf.with("system.vmdk", "\x1f\x8b\x08"+raw)},
		{"lab.ovf in .* does not match the SHA1 digest", ova(ovf.with("lab.mf", "SHA1(lab.ovf)"+wrong))},
		{"system.vmdk in .* does not match the SHA1 digest", ova(ovf.with("any.mf", "SHA1(system.vmdk)"+wrong))},
		{"system.vmdk does not match the SHA1 digest", ovf.with("LAB.MF", "SHA1(system.vmdk)"+wrong)},
		{"outside the source", ovf.with("lab.mf", "SHA1(/etc/shadow)"+wrong)},
		{"which is missing", ova(ovf.with("lab.mf", "SHA1(lab.nvram)"+wrong))},
		{"unsupported digest MD5", ovf.with("lab.mf", "MD5(system.vmdk)"+wrong)},
		{"wrong length", ovf.with("lab.mf", "SHA256(system.vmdk)"+wrong)},
		{"is a symbolic link", ovf.with("system.vmdk", "-> /etc/passwd")},
		{"cannot read .*/group/image", files{"vm.ovf": fixture(t, "ovirt.ovf"), "group": "-> other", "other/image": raw}},
		{`names the backing file "/etc/shadow"`, ova(files{"vm.ovf": fixture(t, "ovirt.ovf"), "group/image": string(backed)})},
		{"outside the source", vmx.with("system.vmdk", flatDescriptor("/etc/passwd"))},
		{"outside the source", vmx.with("system.vmdk", flatDescriptor("nbd:localhost:1"))},
		{"is a symbolic link", vmx.with("system-flat.vmdk", "-> /etc/passwd")},
		{"is truncated", vmx.with("system-flat.vmdk", raw[:4096])},
		{"is encrypted", vmx.with("system.vmdk", flatDescriptor("system-flat.vmdk")+`encryption.keySafe = "x"`)},
		{"snapshot or linked clone", vmx.with("system.vmdk", flatDescriptor("system-flat.vmdk")+`parentFileNameHint="base.vmdk"`)},
		{"has snapshots", vmx.with("mail.vmsd", `snapshot.numSnapshots = "1"`)},
		{"is suspended", vmx.with("mail-1a2b.vmss", "x")},
		{"still running", vmx.with("mail.vmx.lck/M1.lck", "x")},
		{"still running", vmx.with("mail-1a2b.vswp", "x")},
		{"still running", vmx.with(".lck-0100", "x")},
		{"outside its directory; copy that disk", vmx.with("boot.vmdk", "")},
		{"two disks of", vmx.with("mail.vmx", fixture(t, "mail.vmx", "boot.vmdk", "system.vmdk"))},
	} {
		_, err := read(t, Reader{}, tt.source.directory(t))
		if assert.Error(t, err, tt.want) {
			assert.Regexp(t, tt.want, err.Error())
		}
	}
}

func TestReadRefusesSparseMember(t *testing.T) {
	dir := files{"lab.ovf": fixture(t, "virtualbox.ovf"), "system.vmdk": "x"}.directory(t)
	require.NoError(t, os.Truncate(dir+"/system.vmdk", 1<<20))
	for _, format := range []string{"gnu", "pax"} {
		require.NoError(t, exec.Command("tar", "-C", dir, "--sparse", "--format", format, "-cf", dir+"/lab.ova", "lab.ovf", "system.vmdk").Run())
		_, err := read(t, Reader{}, dir+"/lab.ova")
		assert.ErrorContains(t, err, "as a sparse file", format)
	}
}

func TestOnlyRootsDefinitionNamesOutsideFiles(t *testing.T) {
	raw := randomDisk()
	outside := files{"secret": image(t, raw, "qcow2")}.directory(t) + "/secret"
	dir := files{"wiki.xml": fixture(t, "wiki.xml", "/elsewhere/wiki-sda", outside), "wiki-sdb": raw}.directory(t)
	root := Reader{External: func(path string) (hostfile.File, error) { return (&hostfile.FS{}).Stat(t.Context(), path) }}

	g, err := read(t, root, dir)
	require.NoError(t, err)
	assert.Equal(t, outside, g.Disks[0].Image.File.Path)

	_, err = read(t, Reader{}, dir)
	assert.ErrorContains(t, err, "outside its directory", "the caller is not root")

	require.NoError(t, os.Chmod(dir+"/wiki.xml", 0o664))
	_, err = read(t, root, dir)
	assert.ErrorContains(t, err, "outside its directory", "another user can have written the definition")

	require.NoError(t, os.Link(outside, dir+"/secret"))
	g, err = read(t, Reader{}, dir)
	require.NoError(t, err, "the files were moved with the definition")
	assert.Equal(t, dir+"/secret", g.Disks[0].Image.File.Path)
}

func FuzzArchive(f *testing.F) {
	f.Add(files{"a.ovf": "<Envelope/>", "d/" + strings.Repeat("é", 60): "disk"}.tar(f))
	f.Fuzz(func(t *testing.T, content string) {
		dir, _ := openArchive(hostfile.File{Size: int64(len(content))}, strings.NewReader(content))
		for _, name := range dir.names {
			member, err := dir.stat(name)
			require.NoError(t, err)
			require.True(t, filepath.IsLocal(name), name)
			require.GreaterOrEqual(t, member.Size, int64(0))
			require.LessOrEqual(t, member.Member.Offset+member.Size, int64(len(content)))
		}
	})
}
