package withvolumes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
)

// commit marks the sources as superseded, and then the copies as complete.
func (k Mover) commit(ctx context.Context, c command.Command, p Plan, v command.Verdict) (command.Verdict, error) {
	if err := k.checkFiles(ctx, p); err != nil {
		return deps.NotDone("cannot migrate %s to %s: %v; the guest is now defined only on %[2]s, where its copies may be outdated: to keep the disks on %[4]s, define it there again%s", p.Guest, p.To, err, p.From, p.leftovers()), nil
	}
	tags, err := k.readSources(ctx, c, p)
	if err != nil {
		return v, err
	}
	if len(tags.usable) > 0 {
		return deps.NotDone("guest %s reached %s, but %s has since been put back into use%s",
			p.Guest, p.To, tags.usable[0].Name(), p.leftovers()), nil
	}
	if err := k.undefine(ctx, p); err != nil {
		return v, err
	}
	for _, im := range p.Images {
		switch {
		case im.Copy.Exists:
			v.Reason += fmt.Sprintf("; %s is identical to %s and was reused", im.Copy.name(), im.name())
		case im.Copy.Template:
			v.Reason += fmt.Sprintf("; %s was copied to %s", im.name(), im.Copy.name())
		default:
			note, err := k.supersede(ctx, c, p, im)
			mustMark := im.Guarded && err != nil && !deps.IsNotFound(err)
			if mustMark || deps.Retryable(ctx, err) && im.managed() {
				return v, err
			} else if err != nil {
				note = fmt.Sprintf("%s, which is outdated but could not be marked (%v)", im.name(), err)
			}
			v.Reason += fmt.Sprintf("; disk %s is now %s, and its source remains on %s as %s", im.Disk, im.Copy.name(), p.From, note)
			if by := im.Copy.growth(); by > 0 {
				v.Reason += fmt.Sprintf("; the disk grew by %s to a whole number of extents", api.FormatSize(by))
			}
		}
	}
	if len(p.Shared) > 0 {
		v.Reason += "; not copied because both hosts have access: " + strings.Join(p.Shared, ", ")
	}
	if err := callCommit.Send(ctx, k.peers(), p.To, p.request(c)); err != nil {
		return v, err
	}
	if err := k.unmarkRetired(ctx, c, p); err != nil {
		return v, err
	}
	return deps.WithResult(v, p.result(v.Answer))
}

// checkFiles fails if a stopped guest's source file came into use after the last check. Nothing prevents a start from
// it until the guest is undefined.
func (k Mover) checkFiles(ctx context.Context, p Plan) error {
	for _, im := range p.disks() {
		if im.Copy.Mirrored || im.managed() {
			continue
		}
		if now, err := k.Files.StatResolved(ctx, im.File.Path); err != nil || now.Inode != im.File.Inode {
			continue // already superseded, or unavailable
		}
		err := k.Files.Unchanged(ctx, im.File)
		if err == nil {
			err = k.Files.Unlocked(ctx, im.File)
		}
		if err != nil && !deps.Retryable(ctx, err) {
			return err
		}
	}
	return nil
}

// undefine removes the definition with the old disks, which an interrupted virsh leaves behind.
func (k Mover) undefine(ctx context.Context, p Plan) error {
	dom, err := k.Local().Defined(p.Guest)
	if dom == nil || dom.UUID != p.UUID || !slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return p.newPath(k.pathOf(d.Source)) != "" }) {
		return err
	}
	return k.Virt.Undefine(ctx, p.UUID)
}

// supersede marks a source so that no guest starts from it, and describes what remains.
func (k Mover) supersede(ctx context.Context, c command.Command, p Plan, im image) (string, error) {
	switch {
	case im.managed():
		return im.name() + ", tagged " + model.TagSuperseded, retireSource(ctx, k.Deps, p.leaving(c), p.UUID, im.source())
	case im.File.Device != 0:
		return "", errors.New("virtlvm does not manage that device")
	}
	return k.Rules.SupersedeFile(ctx, im.File, c.Key)
}
