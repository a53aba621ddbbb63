package cluster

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
	"virtlvm/test/cluster/suite"
)

// forge creates a volume with a qcow2 header, as a guest could write it to a raw disk.
func (r *rig) forge(lv, options string) {
	r.volume("vg_san", lv, rigSize)
	qemuTool(r.t, "qemu-img", "create", "-u", "-f", "qcow2", "-o", options, r.data("vg_san/"+lv), "1M")
	require.NoError(r.t, os.Truncate(r.data("vg_san/"+lv), rigSize))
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
			r := newRig(t)
			r.images = &realImages{r: r}
			r.adapt = func(_ *Host, d *deps.Deps) { d.FileDirs = func() []string { return nil } }
			r.forge("inner", "data_file="+private)
			r.forge("forged", options)
			r.forge("victim", "compat=1.1")
			refused := func(kind string, args any) {
				_, err := r.ask(r.a, kind, args)
				require.Error(t, err, kind)
				assert.Contains(t, []api.Kind{api.KindForbidden, api.KindUnsupported}, api.KindOf(err), "%s: %v", kind, err)
			}
			r.redefineVM1(Disk{Path: "victim", Format: "qcow2"})
			refused(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/forged", Destination: "vg_san/victim", Format: "raw", Overwrite: true})
			refused(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/forged", Format: "qcow2"})

			r.changeLV("--addtag", model.TagShared, "--addtag", model.TagFormat+"qcow2", "vg_san/forged")
			refused(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", CDROM: "vg_san/forged", VG: "vg_san"})
			refused(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", Image: "vg_san/forged", Linked: true})
			r.redefineVM1(Disk{Path: "forged", Format: "qcow2"})
			refused(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "web", Linked: true})
			refused(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "web"})
		})
	}
}

func TestRootMayUseABackingFile(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.forge("medium", "backing_fmt=raw,backing_file=/srv/install.iso")
	r.changeLV("--addtag", model.TagFormat+"qcow2", "vg_san/medium")
	plan, err := r.kind(r.a, api.KindGuestCreate).Plan(command.WithRoot(ctx, true), []byte(`{"name":"web","cdrom":"vg_san/medium","vg":"vg_san"}`))
	require.NoError(t, err)
	assert.Contains(t, plan.Definition, `<source file="/srv/install.iso">`)
}

func TestMemberMayUseAProtectedFileInTheAllowedPaths(t *testing.T) {
	suite.Ordinary(t)
	r, iso := newRig(t), t.TempDir()+"/install.iso"
	require.NoError(t, errors.Join(os.WriteFile(iso, patternData, 0o600), os.Chmod(iso, 0o666), os.Symlink(iso, iso+".link")))
	r.forge("medium", "backing_fmt=raw,backing_file="+iso+".link")
	r.changeLV("--addtag", model.TagFormat+"qcow2", "vg_san/medium")
	args := api.GuestCreateArgs{Name: "web", CDROM: "vg_san/medium", VG: "vg_san"}
	r.rejects(api.KindGuestCreate, args, "change or replace it")
	require.NoError(t, os.Chmod(iso, 0o644))
	r.completes(api.KindGuestCreate, args)
	r.declares("web", "sda", iso)
}

// declares checks the complete backing chain of a disk in the definition on kvm-a.
func (r *rig) declares(guest, target string, backing ...string) {
	r.t.Helper()
	dom, err := domain.Parse([]byte(r.definitionOf(r.a, guest)))
	require.NoError(r.t, err)
	disk := dom.Disks[slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Target == target })]
	var found []string
	for _, s := range disk.Backing {
		found = append(found, strings.TrimPrefix(s.Path, "/dev/"))
	}
	assert.Equal(r.t, backing, found, guest)
	assert.True(r.t, disk.ChainEnd, guest)
}

func TestCommandsDeclareTheBackingChain(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.images = &realImages{r: r}
	r.addTemplate()
	r.completes(api.KindGuestCreate, createArgs())
	r.declares("web", "vda", "vg_san/base")
	r.completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/web-vda"})
	r.completes(api.KindGuestClone, api.CloneArgs{Guest: "web", Name: "twin", Linked: true})
	r.declares("twin", "vda", "vg_san/web-vda", "vg_san/base")

	r.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/overlay", Backing: "vg_san/base"})
	r.completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/overlay", ReadOnly: true})
	r.declares("vm1", "vdb", "vg_san/base")
	r.completes(api.KindVolumeRelocate, api.RelocateArgs{Volume: "vg_san/overlay", FromVG: "vg_san", ToVG: "vg_two"})
	r.declares("vm1", "vdb", "vg_two/base")
}

func TestOverwriteUpdatesTheDeclaredChain(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) {
		r.addTemplate()
		r.completes(api.KindGuestCreate, createArgs())
		r.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/flat", Size: rigSize, Thin: true})
	}, func(t *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/flat", Destination: "vg_san/web-vda", Overwrite: true}).end()
		if v.Outcome != command.Done {
			require.NotEmpty(t, r.kill.hit, v.Reason)
			r.declares("web", "vda", "vg_san/base")
			return
		}
		r.declares("web", "vda")
	})
}
