package admin

import (
	"regexp"

	"virtlvm/internal/api"
)

// editionSuffix is the end of the name of a template's later image, which only the command draws.
var editionSuffix = regexp.MustCompile(`-\d{8}-[0-9a-f]{6}$`)

// refreshTemplate imports a template and replaces it, with an overlay on each image. The checks that follow read both overlays.
func (a *administrator) refreshTemplate(args api.ImportArgs, first, second file) {
	args.Template = true
	if !a.importTemplate(args, first) {
		return
	}
	args.Replace = true
	a.importTemplate(args, second)
}

func (a *administrator) importTemplate(args api.ImportArgs, image file) bool {
	args.Source = image.path
	args.Format = image.format
	isImported := command(a, api.KindVolumeImport, args, func(r api.VolumeResult, _ api.Command) {
		if args.Replace { // the name no longer stands for the first image, which only its overlay keeps
			delete(a.spare, args.Volume)
		}
		a.addSpare(Layer{r.Volume, r.Format}, image.content).template = true
	})
	if !isImported {
		return false
	}
	overlay := api.CreateArgs{Volume: a.newVolume(), Backing: args.Volume}
	command(a, api.KindVolumeCreate, overlay, func(r api.VolumeResult, _ api.Command) { a.addSpare(Layer{r.Volume, r.Format}, image.content) })
	return true
}
