package withvolumes

import (
	"fmt"
	"testing"

	"virtlvm/internal/command/shared/copies/copytest"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/libvirt/domain"
)

func TestSpaceOfReplicas(t *testing.T) {
	mover := Mover{Deps: copytest.Deps()}
	var answers copytest.Answers
	for _, src := range copytest.Sources() {
		for _, mode := range []string{"idle", "running", "template"} {
			for _, thin := range []bool{false, true} {
				pl := planner{Mover: mover, dom: &domain.Domain{UUID: "guest"}}
				pl.args.Thin = thin
				img := image{Disk: "vda", Layer: src.Image, ID: src.ID, File: src.File}
				img.Copy = replica{
					Volume: "other/new", Format: src.Image.Format, Tags: src.Image.Tags(), Size: src.Size,
					Template: mode == "template", Mirrored: mode == "running",
				}
				if src.Thin() || thin && !img.Copy.Template {
					img.Copy.Tags = copyplan.WithThin(img.Copy.Tags, src.VirtualSize())
				}
				if readsFile := src.IsFile() && img.Copy.Mirrored && copyplan.IsThin(img.Copy.Tags); readsFile {
					continue
				}
				err := pl.sizeVolume(t.Context(), &img, src.Volume)
				answers.Add(fmt.Sprintf("%s, %s, thin %t", src.Name, mode, thin), err, "%d", img.Copy.Space)
			}
		}
	}
	answers.Check(t)
}
