package imageimport

import (
	"fmt"
	"testing"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/copies/copytest"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

func TestPlansOfImports(t *testing.T) {
	k := Planner{Deps: copytest.Deps()}
	var answers copytest.Answers
	record := func(request string, p Plan, err error) {
		answers.Add(request, err, "%s, bytewise %t, size %d, need %d, tags %v, options %v%s",
			p.ToFormat, p.Bytewise, p.Size, p.Need, p.Tags, p.Options, p.Note)
	}
	for _, src := range copytest.Sources() {
		if !src.IsFile() {
			p := thinPlan("vg/new", 2*copytest.Virtual)
			p.Templates = []template{{Volume: src.Image.Volume, Format: src.Image.Format}}
			p.Options = src.Image.Header.Options
			err := k.planSpace(t.Context(), &p, src.VirtualSize(), imagefile.Description{})
			record(src.Name+", as a template", p, err)
			continue
		}

		image := imagefile.Image{File: src.File, Format: src.Image.Format}
		top := imagefile.Description{Image: image, Header: src.Image.Header, Content: image.Format}
		size := int64(copytest.Virtual)
		if image.Format == storage.Raw && src.Image.Encrypted() {
			top.Content = storage.LUKS
			top.Header = storage.Header{} // only that of a qcow2 image is parsed
			size = src.Size
		}
		for _, args := range []api.ImportArgs{{}, {ToFormat: "raw"}, {ToFormat: "qcow2"}, {ToFormat: "qcow2", Thin: true}} {
			if args.Thin && !src.MustStayIntact() {
				continue
			}
			args.Source = src.File.Path
			args.Volume = "vg/new"
			p := Plan{ImportArgs: args, Images: []imagefile.Image{image}}
			err := p.chooseMethod(top)
			if err == nil {
				err = k.planSpace(t.Context(), &p, size, top)
			}
			record(fmt.Sprintf("%s, to %q, thin %t", src.Name, args.ToFormat, args.Thin), p, err)
		}
	}
	answers.Check(t)
}
