package copies_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/copies/copytest"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/engine/activation"
)

func TestPlansOfVolumeCopies(t *testing.T) {
	existing := model.VolumeID{LV: "existing"}
	requests := []struct {
		name     string
		plan     copies.Plan
		overThin bool
	}{
		{name: "as it is", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "vg/new"}}},
		{name: "to another VG", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "other/new"}}},
		{name: "from raw", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "vg/new", Format: "raw"}}},
		{name: "to raw", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "vg/new", ToFormat: "raw"}}},
		{name: "to qcow2", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "vg/new", ToFormat: "qcow2"}}},
		{name: "flattened", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "vg/new"}, Flatten: true}},
		{name: "to a file", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "/new", ToFormat: "qcow2"}, Flatten: true}},
		{name: "over qcow2", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "vg/old", ToFormat: "qcow2"}, Existed: existing}},
		{name: "over thin", plan: copies.Plan{CopyArgs: api.CopyArgs{Destination: "vg/old"}, Existed: existing}, overThin: true},
	}
	sources := copytest.Deps().Sources()
	var answers copytest.Answers
	for _, src := range copytest.Sources() {
		if src.IsFile() {
			continue
		}
		for _, request := range requests {
			p := request.plan
			p.Source = src.Image.Volume
			name := fmt.Sprint(src.Name, ", ", request.name)
			dir := "/dev/" + filepath.Dir(p.Destination)
			if _, err := sources.Choose(t.Context(), &p, src.Volume.Volume, dir); err != nil {
				answers.Add(name, err, "")
				continue
			}
			if request.overThin {
				p.Tags = copyplan.WithThin(p.Tags, copytest.Virtual)
			}
			length, need, err := sources.Open(t.Context(), activation.Owner{}, &p, src.Volume.Volume)
			answers.Add(name, err, "%s to %s, keeps image %t, length %d, need %d, tags %v, options %v, from %s",
				p.Format, p.ToFormat, p.KeepsImage, length, need, p.Tags, p.Options, p.Copy().From.Name)
		}
	}
	answers.Check(t)
}
