package copies_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/copies/copytest"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

func TestPlansOfVolumeCopies(t *testing.T) {
	existing := model.VolumeID{LV: "existing"}
	requests := []struct {
		name     string
		plan     deps.CopyPlan
		overThin bool
	}{
		{name: "as it is", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "vg/new"}}},
		{name: "to another VG", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "other/new"}}},
		{name: "from raw", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "vg/new", Format: "raw"}}},
		{name: "to raw", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "vg/new", ToFormat: "raw"}}},
		{name: "to qcow2", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "vg/new", ToFormat: "qcow2"}}},
		{name: "flattened", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "vg/new"}, Flatten: true}},
		{name: "to a file", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "/new", ToFormat: "qcow2"}, Flatten: true}},
		{name: "over qcow2", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "vg/old", ToFormat: "qcow2"}, Existed: existing}},
		{name: "over thin", plan: deps.CopyPlan{CopyArgs: api.CopyArgs{Destination: "vg/old"}, Existed: existing}, overThin: true},
	}
	d := copytest.Deps()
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
			if _, err := d.DescribeSource(t.Context(), &p, src.Volume.Volume, dir); err != nil {
				answers.Add(name, err, "")
				continue
			}
			if request.overThin {
				p.Tags = deps.WithThin(p.Tags, copytest.Virtual)
			}
			length, need, err := d.OpenSource(t.Context(), activation.Work{}, &p, src.Volume.Volume)
			answers.Add(name, err, "%s to %s, keeps image %t, length %d, need %d, tags %v, options %v, from %s",
				p.Format, p.ToFormat, p.KeepsImage, length, need, p.Tags, p.Options, p.Copy().From.Name)
		}
	}
	answers.Check(t)
}
