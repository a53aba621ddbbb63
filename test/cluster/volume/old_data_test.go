package volume

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/recovery"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

const (
	deletedGuest = "DELETED-GUEST..."
	luksOptions  = "encrypt.format=luks,encrypt.key-secret=s,encrypt.iter-time=1"
	diskSecret   = "<encryption format='luks'><secret type='passphrase' uuid='" + rig.DiskSecret + "'/></encryption>"
)

func deletedData() []byte { return bytes.Repeat([]byte(deletedGuest), rig.Size/len(deletedGuest)) }

func showsDeleted(data []byte) bool { return bytes.Contains(data, []byte(deletedGuest)) }

// deleteGuestData leaves the data of a deleted volume in the free space of a VG.
func deleteGuestData(r *rig.Rig, vg string) {
	r.AddVolume(vg, "gone", rig.Size)
	require.NoError(r.T, os.WriteFile(r.Data(vg+"/gone"), deletedData(), 0o600))
	out, err := r.B.Run("lvremove", "-y", vg+"/gone")
	require.NoError(r.T, err, out)
}

// encryptVM1 gives vm1 an encrypted qcow2 disk, on a volume that has the data of a deleted one.
func encryptVM1(r *rig.Rig) {
	r.Images = &rig.RealImages{Rig: r, Driver: "qcow2"}
	file := r.Data("vg_san/vm1")
	rig.QEMUTool(r.T, "qemu-img", "create", "-f", "qcow2", "--object", rig.KeyObject, "-o", luksOptions, file, "4M")
	image := deletedData()
	copy(image, r.Content("vg_san/vm1"))
	require.NoError(r.T, os.WriteFile(file, image, 0o600))
	diskIO(r, file, "write -P 0x51 1M 128k")
	r.RedefineVM1(cluster.Disk{Path: "vm1", Format: "qcow2", Extra: diskSecret})
	for _, h := range r.Cluster.Hosts {
		r.PutFile(h, "/secrets/"+rig.DiskSecret, rig.DiskPassphrase)
	}
}

func diskIO(r *rig.Rig, file, request string) {
	image := "driver=qcow2,encrypt.key-secret=s,file.filename=" + file
	rig.QEMUTool(r.T, "qemu-io", "--object", rig.KeyObject, "--image-opts", image, "-c", request)
}

func TestCopiesOfAnImageHaveNoOldData(t *testing.T) {
	suite.Ordinary(t)
	for name, run := range map[string]func(r *rig.Rig, dir string) (copied string){
		"export": func(r *rig.Rig, dir string) string {
			r.Completes(api.KindVolumeExport, api.ExportArgs{Volume: "vg_san/vm1", File: dir + "/vm1"})
			return dir + "/vm1"
		},
		"snapshot to a file": func(r *rig.Rig, dir string) string {
			r.Completes(api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: dir + "/vm1"})
			return dir + "/vm1"
		},
		"move to a directory": func(r *rig.Rig, dir string) string {
			r.Completes(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToDir: dir})
			return r.Definition().Disks[0].Source.Path
		},
		"copy": func(r *rig.Rig, _ string) string {
			r.Completes(api.KindVolumeCopy, rig.CopyArgs)
			return r.Data("vg_two/copy")
		},
		"move": func(r *rig.Rig, _ string) string {
			r.Completes(api.KindVolumeMove, rig.MoveArgs)
			return r.Data("vg_two/vm1")
		},
		"clone": func(r *rig.Rig, _ string) string {
			r.Completes(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "new", ToVG: "vg_two"})
			return r.Data("vg_two/new-vda")
		},
		"move to another host": func(r *rig.Rig, _ string) string {
			r.Completes(api.KindGuestMove, rig.WithVolumes)
			return r.Data("vg_two/vm1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			encryptVM1(r)
			require.True(t, showsDeleted(r.Content("vg_san/vm1")))

			copied := run(r, t.TempDir())
			data, err := os.ReadFile(copied)
			require.NoError(t, err)
			assert.False(t, showsDeleted(data))
			diskIO(r, copied, "read -P 0x51 1M 128k")
		})
	}
}

// qemu-img never writes the unused key slots of a raw LUKS image.
func TestCopiedKeysHaveNoOldData(t *testing.T) {
	suite.Ordinary(t)
	const secondSlot, headerEnd = 512 * 512, 4040 * 512
	source := filepath.Join(t.TempDir(), "source")
	rig.QEMUTool(t, "qemu-img", "create", "--object", rig.KeyObject, "-f", "luks", "-o", "key-secret=s,iter-time=1", source, "1M")
	image, err := os.ReadFile(source)
	require.NoError(t, err)
	copy(image[1024:4096], deletedData())
	copy(image[secondSlot:headerEnd], deletedData())
	require.NoError(t, os.WriteFile(source, image, 0o600))

	copied := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.WriteFile(copied, make([]byte, len(image)), 0o600))
	require.NoError(t, storage.CopyKeys(ctx, source, copied, storage.LUKS))
	data, err := os.ReadFile(copied)
	require.NoError(t, err)
	assert.False(t, showsDeleted(data))
	options := "driver=luks,key-secret=s,file.filename=" + copied
	rig.QEMUTool(t, "qemu-io", "--object", rig.KeyObject, "--image-opts", options, "-c", "read 0 4k")
}

func TestRawDiskOverAnImageHasNoOldData(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/copy", Size: rig.Size, Format: "qcow2"})
	content := r.Content("vg_two/copy")
	copy(content[rig.Size:], deletedData())
	require.NoError(t, os.WriteFile(r.Data("vg_two/copy"), content, 0o600))

	r.Completes(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/copy", Overwrite: true, ToFormat: "raw"})
	assert.True(t, bytes.HasPrefix(r.Content("vg_two/copy"), rig.Pattern()))
	assert.False(t, showsDeleted(r.Content("vg_two/copy")))
}

func TestRawDiskOverUnfinishedSpaceHasNoOldData(t *testing.T) {
	suite.Ordinary(t)
	const key = "kvm-b-99"
	for name, tags := range map[string][]string{
		"creation":  {model.TagIncomplete + key},
		"extension": {model.TagIncomplete + key, model.TagExtending + key, model.TagExtendedFrom + key + ":8388608"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.AddVolume("vg_two", "copy", 2*rig.Size)
			require.NoError(t, os.WriteFile(r.Data("vg_two/copy"), bytes.Repeat(deletedData(), 2), 0o600))
			for _, tag := range tags {
				r.Tag("vg_two/copy", tag)
			}

			r.Completes(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/copy", Overwrite: true})
			assert.True(t, bytes.HasPrefix(r.Content("vg_two/copy"), rig.Pattern()))
			assert.False(t, showsDeleted(r.Content("vg_two/copy")))
			assert.Empty(t, r.Tags("vg_two/copy"))
		})
	}
}

// growLarge needs a job for its zeroing.
var growLarge = api.ResizeArgs{Volume: "vg_san/vm1", Size: 272 << 20}

// startOfVM1 returns the part of vm1's volume that deleteGuestData can reach.
func startOfVM1(r *rig.Rig) []byte {
	data, err := storage.Read(ctx, r.Data("vg_san/vm1"), storage.Range{Length: 2 * rig.Size})
	require.NoError(r.T, err)
	return data
}

func TestHostDiesDuringAnExtension(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		meanwhile func(*rig.Rig)
		size      int64
	}{
		"it returns": {func(*rig.Rig) {}, rig.Size},
		"another host starts the guest": {func(r *rig.Rig) {
			require.Error(r.T, r.B.Virt.Start(ctx, "vm1"))
			_, err := recovery.Guest(ctx, r.B.Node().Deps(), cluster.UUID(1))
			require.NoError(r.T, err)
			require.NoError(r.T, r.B.Virt.Start(ctx, "vm1"))
		}, rig.Size},
		"another host repeats the command": {func(r *rig.Rig) {
			r.SucceedsOn(r.B, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size, Add: true})
		}, 2 * rig.Size},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			deleteGuestData(r, "vg_san")
			r.MakeMortal()
			w := r.MustAsk(r.A, api.KindVolumeResize, growZeroed)
			r.Kill.Arm(0, "Resize", true)
			w.Restart = func() {
				require.True(t, showsDeleted(r.Content("vg_san/vm1")))
				r.A.PowerCut()
				r.Expire()
				tt.meanwhile(r)
				r.BootA()
			}
			v := w.End()
			assert.Equal(t, tt.size, r.Size("vg_san/vm1"), v.Reason)
			assert.Equal(t, tt.size > rig.Size, v.Outcome == command.Done, v.Reason)
			assert.False(t, showsDeleted(r.Content("vg_san/vm1")))
			assert.True(t, bytes.HasPrefix(r.Content("vg_san/vm1")[mib:], rig.Pattern()[mib:])) // a guest writes to its start
			assert.Empty(t, r.Tags("vg_san/vm1"))
		})
	}
}

// The result of the first job must not count for space that is allocated again.
func TestUndoneExtensionIsNotRepeated(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.A, api.KindVolumeResize, growLarge)
	w.Once()
	r.Jobs["kvm-a"].Wait()
	r.A.PowerCut()
	r.Expire()
	r.SucceedsOn(r.B, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size})
	deleteGuestData(r, "vg_san")
	r.BootA()

	assert.Contains(t, w.EndsAs(command.NotDone), "repeat the command")
	assert.EqualValues(t, rig.Size, r.Size("vg_san/vm1"))
}

func TestRunningGuestGetsOnlyZeroedSpace(t *testing.T) {
	suite.Ordinary(t)
	for name, interrupt := range map[string]func(*rig.Rig, *rig.Work){
		"cancelled": func(_ *rig.Rig, w *rig.Work) { w.Cancel("test") },
		"failed": func(r *rig.Rig, _ *rig.Work) {
			cluster.AddFault(r.T, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "blkdiscard", Nth: 1, ExitCode: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			deleteGuestData(r, "vg_san")
			r.StartVM1()
			open, _ := rig.Gated(r)
			w := r.MustAsk(r.A, api.KindVolumeResize, growLarge)
			w.Once()
			require.True(t, showsDeleted(startOfVM1(r)))
			require.Zero(t, r.Grown)
			interrupt(r, w)
			open()

			w.EndsAs(command.Done)
			assert.False(t, showsDeleted(startOfVM1(r)))
			assert.Empty(t, r.Tags("vg_san/vm1"))
		})
	}
}

func TestVolumeOfAnEncryptedGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	encryptVM1(r)
	owned := func(name string) api.CreateArgs {
		return api.CreateArgs{Volume: "vg_two/" + name, Size: rig.Size, Owner: cluster.UUID(1)}
	}

	for name, written := range map[string]string{"thin": "1M", "thick": "8M"} {
		args := owned(name)
		args.Thin = name == "thin"
		assert.Contains(t, r.Completes(api.KindVolumeCreate, args), "encrypted with secret "+rig.DiskSecret)
		assert.Contains(t, r.Tags(args.Volume), model.TagLUKS+rig.DiskSecret)
		size := r.Size(args.Volume)
		diskIO(r, r.Data(args.Volume), "write -P 0x51 0 "+written)
		r.Images.KeepSize(r.Data(args.Volume), size)
		assert.False(t, bytes.Contains(r.Content(args.Volume), []byte("QQQQQQQQQQQQ")))
		assert.NotContains(t, r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: args.Volume}), "not encrypted")
	}
	for _, disk := range r.Definition().Disks {
		require.NotNil(t, disk.Source.Encryption, disk.Target)
	}

	plain := owned("plain")
	plain.Format = "raw"
	r.Rejects(api.KindVolumeCreate, plain, "its guest is encrypted")
	plain.Unencrypted = true
	r.Completes(api.KindVolumeCreate, plain)
	assert.Contains(t, r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: plain.Volume}), "vg_two/plain is not encrypted")

	for message, request := range map[string]api.Encrypting{
		"cannot find the secret":  {Secret: cluster.UUID(9)},
		"invalid secret":          {Secret: "a,b"},
		"cannot be used together": {Secret: rig.DiskSecret, Unencrypted: true},
	} {
		r.Rejects(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/bad", Size: rig.Size, Encrypting: request}, message)
	}
}
