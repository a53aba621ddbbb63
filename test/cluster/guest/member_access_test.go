package guest

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// forgeHeader creates a volume with a qcow2 header, as a guest could write it to a raw disk.
func forgeHeader(r *rig.Rig, lv, options string) {
	r.AddVolume("vg_san", lv, rig.Size)
	rig.QEMUTool(r.T, "qemu-img", "create", "-u", "-f", "qcow2", "-o", options, r.Data("vg_san/"+lv), "1M")
	require.NoError(r.T, os.Truncate(r.Data("vg_san/"+lv), rig.Size))
}

func TestMemberCannotGiveAGuestAHostFile(t *testing.T) {
	suite.Ordinary(t)
	private := t.TempDir() + "/private"
	for name, options := range map[string]string{
		"backing file":                   "backing_fmt=raw,backing_file=" + private,
		"data file":                      "data_file=" + private,
		"data file of the backing image": "backing_fmt=qcow2,backing_file=/dev/vg_san/inner",
		"network image":                  "backing_fmt=raw,backing_file=nbd+unix:///?socket=" + private,
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.Images = &rig.RealImages{Rig: r}
			r.Adapt = func(_ *cluster.Host, d *deps.Deps) { d.FileDirs = func() []string { return nil } }
			forgeHeader(r, "inner", "data_file="+private)
			forgeHeader(r, "forged", options)
			forgeHeader(r, "victim", "compat=1.1")
			refused := func(kind string, args any) {
				_, err := r.Ask(r.A, kind, args)
				require.Error(t, err, kind)
				assert.Contains(t, []api.Kind{api.KindForbidden, api.KindUnsupported}, api.KindOf(err), "%s: %v", kind, err)
			}
			r.RedefineVM1(cluster.Disk{Path: "victim", Format: "qcow2"})
			refused(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/forged", Destination: "vg_san/victim", Format: "raw", Overwrite: true})
			refused(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/forged", Format: "qcow2"})

			r.ChangeLV("--addtag", model.TagShared, "--addtag", model.TagFormat+"qcow2", "vg_san/forged")
			refused(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", CDROM: "vg_san/forged", VG: "vg_san"})
			refused(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", Image: "vg_san/forged", Linked: true})
			r.RedefineVM1(cluster.Disk{Path: "forged", Format: "qcow2"})
			refused(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "web", Linked: true})
			refused(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "web"})
		})
	}
}

func TestRootMayUseABackingFile(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	forgeHeader(r, "medium", "backing_fmt=raw,backing_file=/srv/install.iso")
	r.ChangeLV("--addtag", model.TagFormat+"qcow2", "vg_san/medium")
	plan, err := r.Kind(r.A, api.KindGuestCreate).Plan(command.WithRoot(ctx, true),
		[]byte(`{"name":"web","cdrom":"vg_san/medium","vg":"vg_san"}`))
	require.NoError(t, err)
	assert.Contains(t, plan.Definition, `<source file="/srv/install.iso">`)
}

func TestMemberMayUseAProtectedFileInTheAllowedPaths(t *testing.T) {
	suite.Ordinary(t)
	r, iso := rig.New(t), t.TempDir()+"/install.iso"
	require.NoError(t, errors.Join(os.WriteFile(iso, rig.PatternData, 0o600), os.Chmod(iso, 0o666), os.Symlink(iso, iso+".link")))
	forgeHeader(r, "medium", "backing_fmt=raw,backing_file="+iso+".link")
	r.ChangeLV("--addtag", model.TagFormat+"qcow2", "vg_san/medium")
	args := api.GuestCreateArgs{Name: "web", CDROM: "vg_san/medium", VG: "vg_san"}
	r.Rejects(api.KindGuestCreate, args, "change or replace it")
	require.NoError(t, os.Chmod(iso, 0o644))
	r.Completes(api.KindGuestCreate, args)
	declares(r, "web", "sda", iso)
}

// declares checks the complete backing chain of a disk in the definition on kvm-a.
func declares(r *rig.Rig, guest, target string, backing ...string) {
	r.T.Helper()
	dom, err := domain.Parse([]byte(r.DefinitionOf(r.A, guest)))
	require.NoError(r.T, err)
	disk := dom.Disks[slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Target == target })]
	var found []string
	for _, s := range disk.Backing {
		found = append(found, strings.TrimPrefix(s.Path, "/dev/"))
	}
	assert.Equal(r.T, backing, found, guest)
	assert.True(r.T, disk.ChainEnd, guest)
}

func TestCommandsDeclareTheBackingChain(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	r.AddTemplate()
	r.Completes(api.KindGuestCreate, rig.CreateArgs())
	declares(r, "web", "vda", "vg_san/base")
	r.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/web-vda"})
	r.Completes(api.KindGuestClone, api.CloneArgs{Guest: "web", Name: "twin", Linked: true})
	declares(r, "twin", "vda", "vg_san/web-vda", "vg_san/base")

	r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/overlay", Backing: "vg_san/base"})
	r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/overlay", ReadOnly: true})
	declares(r, "vm1", "vdb", "vg_san/base")
	r.Completes(api.KindVolumeRelocate, api.RelocateArgs{Volume: "vg_san/overlay", FromVG: "vg_san", ToVG: "vg_two"})
	declares(r, "vm1", "vdb", "vg_two/base")
}

func TestOverwriteUpdatesTheDeclaredChain(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		r.AddTemplate()
		r.Completes(api.KindGuestCreate, rig.CreateArgs())
		r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/flat", Size: rig.Size, Thin: true})
	}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/flat", Destination: "vg_san/web-vda", Overwrite: true}).End()
		if v.Outcome != command.Done {
			require.NotEmpty(t, r.Kill.Hit, v.Reason)
			declares(r, "web", "vda", "vg_san/base")
			return
		}
		declares(r, "web", "vda")
	})
}
