package clone

import (
	"cmp"
	"fmt"
	"testing"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/copies/copytest"
)

func TestPlansOfClonedDisks(t *testing.T) {
	k := guestClone{Deps: copytest.Deps()}
	var answers copytest.Answers
	for _, src := range copytest.Sources() {
		for _, mode := range []string{"full", "linked", "overlay"} {
			for _, thin := range []bool{false, true} {
				readsFile := thin && !src.MustStayIntact()
				if src.IsFile() && (mode != "full" || readsFile) {
					continue
				}
				from := cmp.Or(src.Image.Volume, src.File.Path)
				d := disk{ClonedDisk: api.ClonedDisk{From: from, To: "other/new", Format: src.Image.Format}, content: src.Volume}
				if src.IsFile() {
					d.File = &src.File
				}
				d.Overlay = mode == "overlay"
				d.Copy.Source = from
				d.Copy.Flatten = mode == "full" && !src.IsFile()
				err := k.planContent(t.Context(), &d, thin)
				answers.Add(fmt.Sprintf("%s, %s, thin %t", src.Name, mode, thin), err,
					"%s by %q to %q, keeps image %t, virtual %d, head %d, need %d, backing %q, tags %v, options %v, from %s",
					d.Format, d.Copy.Format, d.Copy.ToFormat, d.Copy.KeepsImage, d.Virtual, d.head, d.Need, d.Backing, d.Copy.Tags,
					d.Copy.Options, d.Copy.Copy().From.Name)
			}
		}
	}
	answers.Check(t)
}
