package volume

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const base = "vg_san/base"

// newImage returns the replacement of the template vg_san/base by an image that is full of one byte.
func newImage(r *rig.Rig, fill byte) api.ImportArgs {
	file := filepath.Join(r.T.TempDir(), "image.raw")
	require.NoError(r.T, os.WriteFile(file, bytes.Repeat([]byte{fill}, rig.Size), 0o600))
	return api.ImportArgs{Source: file, Volume: base, Template: true, Replace: true}
}

func replaceBase(r *rig.Rig, fill byte) string {
	return rig.ResultOf[api.VolumeResult](r, api.KindVolumeImport, newImage(r, fill)).Volume
}

// offered returns the image that new guests get, which must be the same on all hosts.
func offered(r *rig.Rig) string {
	r.T.Helper()
	var names []string
	for _, h := range []*cluster.Host{r.A, r.B} {
		v, err := managedlv.ForNewGuest(ctx, h.Engine(), base)
		require.NoError(r.T, err)
		names = append(names, v.Name())
	}
	require.Equal(r.T, names[0], names[1])
	return names[0]
}

func named(name string) func(*api.GuestCreateArgs) {
	return func(a *api.GuestCreateArgs) { a.Name = name }
}

func TestTemplateIsReplacedOnlyForNewGuests(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	require.Equal(t, base, replaceBase(r, 1), "the first image has the name itself")
	assert.Subset(t, r.Tags(base), []string{model.TagShared, model.TagFormat + "raw"})
	r.Completes(api.KindGuestCreate, rig.CreateArgs(named("old")))
	require.NoError(t, r.B.Virt.Start(ctx, "old"))

	second := replaceBase(r, 2)
	assert.Regexp(t, `^vg_san/base-\d{8}-[0-9a-f]{6}$`, second)
	r.Completes(api.KindGuestCreate, rig.CreateArgs(named("new")))
	r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/overlay", Backing: base})
	for overlay, image := range map[string]string{"vg_san/old-vda": base, "vg_san/new-vda": second, "vg_two/overlay": second} {
		assert.Contains(t, string(rig.QEMUTool(t, "qemu-img", "info", "-U", r.Data(overlay))), "backing file: /dev/"+image+"\n")
	}
	assert.Equal(t, bytes.Repeat([]byte{1}, rig.Size), r.Content(base))

	r.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: base}, "is a backing image of vg_san/old-vda")
	r.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: second}, "is a template")
	r.Rejects(api.KindVolumeErase, api.EraseArgs{Volume: base}, "is a template")
	require.NoError(t, r.B.Virt.Destroy(ctx, "old"))
	require.NoError(t, r.A.Virt.Start(ctx, "old"))
}

func TestTemplateReplacementRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	for want, change := range map[string]func(*api.ImportArgs){
		"--replace requires --template": func(a *api.ImportArgs) { a.Template = false },
		"add --replace":                 func(a *api.ImportArgs) { a.Replace = false },
		"vg_san/vm1 already exists":     func(a *api.ImportArgs) { a.Volume = "vg_san/vm1" },
		"no such file":                  func(a *api.ImportArgs) { a.Source += ".missing" },
	} {
		args := newImage(r, 1)
		change(&args)
		r.Rejects(api.KindVolumeImport, args, want)
	}
	r.B.Release.Set(cluster.PreviousRelease)
	r.Rejects(api.KindVolumeImport, newImage(r, 1), "kvm-b has an earlier release")
	assert.Equal(t, []string{model.TagFormat + "raw", model.TagShared}, api.SortedSet(r.Tags(base)))
}

func TestNameOfATemplateOutlivesItsFirstImage(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	second := replaceBase(r, 2)
	third := replaceBase(r, 3)
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: base})
	assert.Equal(t, third, offered(r))

	const refusal = "is the name of a template"
	r.Rejects(api.KindVolumeCreate, api.CreateArgs{Volume: base, Size: rig.Size}, refusal)
	r.Rejects(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: base}, refusal)
	r.Rejects(api.KindVolumeImport, api.ImportArgs{Source: newImage(r, 4).Source, Volume: base}, refusal)

	r.AddTemplate() // as with lvcreate
	r.Rejects(api.KindGuestCreate, rig.CreateArgs(), "which are different templates")
	fourth := replaceBase(r, 4)
	assert.Equal(t, fourth, offered(r))

	r.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: fourth, Undo: true})
	r.Rejects(api.KindGuestCreate, rig.CreateArgs(), "is not a template")
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: fourth})
	r.Rejects(api.KindGuestCreate, rig.CreateArgs(), "has only replaced images")

	r.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: second, Undo: true})
	assert.Empty(t, model.Volume{Tags: r.Tags(second)}.LeftoverKind(), "an ordinary volume is never pruned")
}

func TestSimultaneousReplacementsLeaveOneImage(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	onA := r.MustAsk(r.A, api.KindVolumeImport, newImage(r, 1))
	onB := r.MustAsk(r.B, api.KindVolumeImport, newImage(r, 2))
	onB.EndsAs(command.Done)
	onA.EndsAs(command.Done)

	editions, err := managedlv.Editions(ctx, r.A.Engine(), base)
	require.NoError(t, err)
	assert.Len(t, editions, 3)
	assert.Equal(t, []string{offered(r)}, model.Names(editions.Offered()))

	slow := r.MustAsk(r.B, api.KindVolumeImport, newImage(r, 3))
	replaceBase(r, 4)
	last := replaceBase(r, 5)
	slow.EndsAs(command.Done)
	assert.Equal(t, last, offered(r), "an overtaken import does not bring back an older image")
}

func TestCreationThatRacesWithAReplacement(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	early := r.MustAsk(r.B, api.KindGuestCreate, rig.CreateArgs(named("early")))
	second := replaceBase(r, 2)
	early.EndsAs(command.Done)
	assert.Regexp(t, `/dev/vg_san/base['"]`, r.DefinitionOf(r.A, "early"), "it gets the image of its plan")

	late := r.MustAsk(r.B, api.KindGuestCreate, rig.CreateArgs(named("late")))
	replaceBase(r, 3)
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: second})
	late.EndsAs(command.NotDone)
	assert.False(t, r.Exists("vg_san/late-vda"))
	assert.Empty(t, r.DefinitionOf(r.B, "late"))
}

func TestTemplateReplacementCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, (*rig.Rig).AddTemplate, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindVolumeImport, newImage(r, 7)).End()
		isReplaced := v.Outcome == command.Done
		require.True(t, isReplaced || r.Kill.Hit != "", v.Reason)
		image := offered(r)
		require.Equal(t, isReplaced, image != base, v.Reason)
		assert.Equal(t, isReplaced, slices.Contains(r.Tags(base), model.TagFormerTemplate))
		assert.True(t, bytes.Equal(rig.PatternData, r.Content(base)))
		if isReplaced {
			assert.True(t, bytes.Equal(bytes.Repeat([]byte{7}, rig.Size), r.Content(image)))
		}
		r.Released(r.A)
	})
}
