package importer

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/peer/hosts"
)

// replacement is the part of a plan that gives the new volume the name of a template.
type replacement struct {
	Name   string `json:"name"` // "vg/name"
	Series string `json:"series"`
	Number int    `json:"number"` // of the new image
	// Image is the volume that new guests got at planning, if any.
	Image string `json:"image,omitempty"`
	// Earlier are the LV UUIDs of all images at planning.
	Earlier []string `json:"earlier"`
}

// planReplacement returns nil if there is no template to replace, so that the volume itself gets the name.
func (k volumeImport) planReplacement(ctx context.Context, a api.ImportArgs) (*replacement, error) {
	switch {
	case a.Replace && !a.Template:
		return nil, refuse.BadRequest("--replace requires --template; to overwrite a volume, use %s",
			api.Advise("virtlvm volume copy SOURCE DESTINATION --overwrite"))
	case a.Template && a.MediumOf != "":
		return nil, refuse.BadRequest("the medium of one guest cannot be a template; omit template or medium_of")
	case !a.Template:
		return nil, nil //nolint:nilnil // see above
	}
	editions, err := managedlv.Editions(ctx, k.Engine, a.Volume)
	if err != nil || len(editions) == 0 {
		return nil, err
	}

	last := editions[len(editions)-1]
	next := &replacement{Name: last.TemplateName(), Series: last.Edition().Series, Number: last.Edition().Number + 1}
	for _, v := range editions {
		if !v.Template() {
			return nil, refuse.InUse("%s has the name %s, but is not a template now; first run %s",
				v.Name(), next.Name, api.Advise("virtlvm volume template %s", v.Name()))
		}
		next.Earlier = append(next.Earlier, v.ID.LV)
	}
	if !a.Replace {
		return nil, refuse.InUse("the template %s already exists; to give new guests this image, add --replace", next.Name)
	}
	if newest, _ := editions.Newest(); newest.LV != "" {
		next.Image = newest.Name()
		next.Series = newest.Edition().Series
	}
	return next, k.checkReleases(ctx, last.VG, next.Name)
}

// checkReleases refuses a replacement while a host would give new guests the first image under the name.
func (k volumeImport) checkReleases(ctx context.Context, vg, name string) error {
	others := hosts.Others(ctx, k.Engine, k.Host, vg)
	answers, missing := hosts.Ask(ctx, others, k.Peers, api.CallFeature, nil, api.FeatureHostFailures)
	for _, answer := range answers {
		if !answer.Value {
			return refuse.Unsupported("cannot replace the template %s: %s has an earlier release, which would still give new guests the "+
				"old image; upgrade virtlvm there, or import the image under another name", name, answer.Host)
		}
	}
	for _, silent := range missing {
		api.Warn(ctx, api.WarnOther, silent.Host, "%s does not answer; if it has release %s, the guests that it creates get the old image",
			silent.Host, api.OldestPeer)
	}
	return nil
}

// editionName returns a volume name that no image has had, because overlays and definitions name theirs by its path.
func editionName(template string, now time.Time) string {
	var unique [3]byte
	rand.Read(unique[:])
	return fmt.Sprintf("%s-%s-%x", template, now.UTC().Format("20060102"), unique)
}

// makeTemplate adds the tags with which the volume is a template from the moment that it is complete.
func (p *plan) makeTemplate() error {
	if p.Encrypted {
		return refuse.Unsupported("%s is encrypted, so no guest can be created from it; omit --template", p.Source)
	}
	p.Tags = append(p.Tags, model.TagShared)
	if format := model.TagFormat + p.ToFormat; !slices.Contains(p.Tags, format) { // overlays would take a raw one for qcow2
		p.Tags = append(p.Tags, format)
	}
	if p.Replaces == nil {
		return nil
	}
	_, name, err := managedlv.SplitName(p.Replaces.Name)
	p.Tags = append(p.Tags, model.Edition{Name: name, Series: p.Replaces.Series, Number: p.Replaces.Number}.Tag())
	return err
}

// newEdition is a new volume that takes the name of a template when it is committed. Only the tags of the earlier images change.
//
// Steps:
//  1. Give the first image, which so far has only its LV name, the tag of its series.
//  2. Commit the new volume, with a number above those that the plan has seen.
//  3. Tag the earlier images as former templates, which can be pruned.
//
// Commit point: step 2, a single change of one volume. Of simultaneous replacements with the same number, every host prefers the
// same. Each lists the images after its own step 2, so at least one of them sees and retires the other.
//
// After a crash: the executor repeats the steps. If it never returns after step 2, new guests get the new image, and the next
// replacement does step 3.
type newEdition struct {
	dest.Volume
	replaces replacement
}

// Commit implements dest.Dest.
func (e newEdition) Commit(ctx context.Context) (lost string, err error) {
	if err := e.enrolFirst(ctx); err != nil {
		return "", err
	}
	lost, err = e.Volume.Commit(ctx)
	if err != nil || lost != "" {
		return lost, err
	}
	return "", e.retireEarlier(ctx)
}

func (e newEdition) editions(ctx context.Context) (model.Editions, error) {
	view.Refresh(ctx)
	return managedlv.Editions(ctx, e.Engine, e.replaces.Name)
}

// enrolFirst keeps the first image in its series if it is moved, which changes its LV UUID.
func (e newEdition) enrolFirst(ctx context.Context) error {
	editions, err := e.editions(ctx)
	if err != nil {
		return err
	}
	for _, v := range editions {
		_, isEnrolled := v.HasTagOf(model.TagTemplate)
		if !isEnrolled && slices.Contains(e.replaces.Earlier, v.ID.LV) {
			return e.tag(ctx, v, v.Edition().Tag())
		}
	}
	return nil
}

func (e newEdition) retireEarlier(ctx context.Context) error {
	editions, err := e.editions(ctx)
	if err != nil {
		return err
	}
	newest, _ := editions.Newest()
	for _, v := range editions.Offered() {
		isPlanned := slices.Contains(e.replaces.Earlier, v.ID.LV)
		isOvertaken := v.Edition().Series == e.replaces.Series && v.Edition().Number <= e.replaces.Number
		isEarlier := v.ID != newest.ID && (isPlanned || isOvertaken)
		if !isEarlier || !v.Template() {
			continue
		}
		if err := e.tag(ctx, v, model.TagFormerTemplate); err != nil {
			return err
		}
	}
	if newest.LV != "" && newest.Name() != e.Name {
		api.Warn(ctx, api.WarnOther, "", "another import has replaced %s as well, so new guests get %s", e.replaces.Name, newest.Name())
	}
	return nil
}

// tag ignores an image that has been deleted meanwhile.
func (e newEdition) tag(ctx context.Context, v model.Volume, tag string) error {
	err := e.Engine.Retag(ctx, e.Work, v, []string{tag}, nil)
	if inventory.IsGone(err) {
		return nil
	}
	return err
}
