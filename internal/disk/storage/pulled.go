package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// UnflushedError means that a header or definition omits backing images whose data the top image lacks. It is returned
// only if putting them back repairs the disk.
type UnflushedError struct {
	Volume  string
	Link    Link
	Overlay string  // the backing image whose link it is, if not that of the volume
	Backing []Layer // the complete chain, nearest first
}

func (e *UnflushedError) Error() string { return e.text().Message }

func (e *UnflushedError) text() api.Text {
	return api.Textf("%s still needs its backing image %s, because a block job was interrupted as it ended; "+
		"%s or a start with virtlvm repairs that", e.Volume, e.Link.Path, api.Advise("virtlvm volume flatten %s", e.Volume))
}

// HeaderPath returns the path of the image whose header must name Link.
func (e *UnflushedError) HeaderPath() string { return cmp.Or(e.Overlay, "/dev/"+e.Volume) }

// Images returns the complete chain as a definition declares it.
func (e *UnflushedError) Images() (images []api.Image) {
	for _, l := range e.Backing {
		images = append(images, l.Image)
	}
	return images
}

// CheckLink returns nil unless a chain that begins with a volume, or the header of that volume, may be ahead of the data
// on the storage; see Link. It takes no lock, and reads the tables of the images only after a block pull.
func (s *Scanner) CheckLink(ctx context.Context, v model.Volume, chain []Layer) error {
	top := chain[0]
	link, found, err := s.linkInForce(v, top)
	if !found {
		return err
	}
	if !link.Suspended(v, top.Header) {
		if err := s.checkLowerLinks(ctx, v, chain); err != nil {
			return err
		}
	}
	complete := chain[1:]
	remaining := chain[1:]
	declared := len(remaining) > 0 && s.SameImage(remaining[0].Path, link.Path)
	if declared {
		if !link.InHeader || s.names(top, link.Path) {
			return nil
		}
		stored, err := s.Chain(ctx, []api.Image{top.Image}, false)
		if err != nil {
			return cannotRelink(v, link, err)
		}
		remaining = stored[1:]
	}
	if len(remaining) >= link.Depth { // a pull shortens the chain
		return nil
	}
	if !declared {
		if complete, err = s.formerChain(ctx, top, link); err != nil {
			return cannotRelink(v, link, err)
		}
	}
	pulled := len(complete)
	if len(remaining) > 0 {
		pulled = slices.IndexFunc(complete, func(l Layer) bool { return s.SameImage(l.Path, remaining[0].Path) })
	}
	if pulled < 0 { // the chain was replaced
		return nil
	}
	return s.checkPulled(ctx, top, pulled, &UnflushedError{Volume: v.Name(), Link: link, Backing: complete})
}

// checkPulled returns unflushed unless top is known to need none of the first backing images.
func (s *Scanner) checkPulled(ctx context.Context, top Layer, pulled int, unflushed *UnflushedError) error {
	covered, err := s.covers(ctx, top, unflushed.Backing[:pulled], unflushed.Backing[pulled:])
	if err != nil { // the complete chain is right in either case
		return fmt.Errorf("%w (%w: %w)", unflushed, ErrUncompared, err)
	}
	if !covered {
		return unflushed
	}
	return nil
}

// ErrUncompared accompanies an UnflushedError that is only a precaution.
var ErrUncompared = errors.New("the images cannot be compared")

// linkInForce is LinkOf, except for a link that the image on the volume overrules.
func (s *Scanner) linkInForce(v model.Volume, top Layer) (Link, bool, error) {
	link, found, err := LinkOf(v)
	overruled := link.Suspended(v, top.Header) && !s.names(top, link.Path)
	isImage := top.Format == Qcow2 && top.Header.Size > 0
	return link, found && isImage && !overruled, err
}

// formerChain is linkedChain for a chain that is certain to be the one that the guest had.
func (s *Scanner) formerChain(ctx context.Context, top Layer, link Link) ([]Layer, error) {
	if link.Provisional {
		return nil, errors.New("the pull ended before virtlvmd had seen the chain")
	}
	if link.Manual {
		return nil, errors.New("virtlvm cannot rebuild that kind of chain")
	}
	chain, err := s.linkedChain(ctx, top, link)
	if err != nil {
		return nil, err
	}
	v, managed, err := s.volumeOf(ctx, chain[0])
	if err != nil {
		return nil, err
	}
	if managed && v.ID.LV != link.LV {
		return nil, errors.New("another volume has taken that name")
	}
	if !managed { // a raw image has not been opened yet
		_, err = s.rawSize(ctx, chain[0])
	}
	return chain, err
}

func cannotRelink(v model.Volume, link Link, reason error) error {
	image := cmp.Or(link.Path, "on the network")
	if link.Provisional {
		image = "of unknown name"
	}
	return cannotPutBack(v, image, link.Tag(v), reason)
}

func cannotPutBack(v model.Volume, image, tag string, reason error) error {
	return api.Errorf(api.KindInUse, "%s may lack data of its former backing image %s, because a block job is not known to have "+
		"been flushed, and that image cannot be put back: %v; make it available and declare it as the disk's <backingStore> or, "+
		"if the guest was shut down properly after the job, run %s",
		v.Name(), image, reason, api.Advise("lvchange --deltag %s %s", tag, v.Name()))
}

// shortenedChain is the chain of an overlay that has fewer images than its link records.
type shortenedChain struct {
	link   Link
	stored []Layer
}

// shortened reports whether a block job may have dropped backing images of an overlay.
func (s *Scanner) shortened(ctx context.Context, overlay model.Volume) (shortenedChain, bool) {
	link, found, err := LinkOf(overlay)
	if err != nil || !found || link.Provisional {
		return shortenedChain{}, false
	}
	stored, err := s.Chain(ctx, []api.Image{{Path: "/dev/" + overlay.Name(), Format: Qcow2}}, false)
	if err == nil && len(stored) > link.Depth {
		return shortenedChain{}, false
	}
	headerIsKnown := stored[0].Header.Size > 0 || errors.Is(err, ErrFormat)
	if headerIsKnown && link.Suspended(overlay, stored[0].Header) {
		return shortenedChain{}, false
	}
	return shortenedChain{link, stored}, true
}

// awaitsFlush reports whether v is among the images that a block pull into overlay may have dropped too early.
func (s *Scanner) awaitsFlush(ctx context.Context, overlay, v model.Volume) bool {
	chain, isShortened := s.shortened(ctx, overlay)
	if !isShortened {
		return false
	}
	if s.awaitsCommit(ctx, overlay, chain.stored, v) {
		return true
	}
	former, err := s.linkedChain(ctx, chain.stored[0], chain.link)
	if errors.Is(err, ErrFormat) && len(former) == 1 { // the image no longer exists
		return false
	}
	return slices.ContainsFunc(former, func(l Layer) bool { return s.is(l.Path, v) })
}

// resolveLink sets the LinkErr of a volume, and gives it its complete chain. A running guest has the newest tables.
func (s *Scanner) resolveLink(ctx context.Context, v *Volume, running bool) {
	if running {
		return
	}
	v.LinkErr = s.CheckLink(ctx, v.Volume, v.Layers())
	if unflushed, ok := errors.AsType[*UnflushedError](v.LinkErr); ok {
		v.Backing = unflushed.Backing
	}
}

// checkLink refuses to interpret an image that may lack pulled data, except to copy that data again.
func (v Volume) checkLink(op Operation) error {
	var repair []api.Remedy
	if unflushed, repairable := errors.AsType[*UnflushedError](v.LinkErr); repairable {
		op &^= Flatten
		repair = unflushed.text().Remedies
	}
	if v.LinkErr == nil || op&interpret == 0 {
		return nil
	}
	refusal := api.Errorf(api.KindInUse, "%v", v.LinkErr)
	refusal.Remedies = api.RemediesIn(refusal.Message, refusal.Remedies, repair)
	return refusal
}
