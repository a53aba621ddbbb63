package storage

import (
	"context"
	"errors"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
)

// LowerLink is the Link of a backing image whose header a block commit may rewrite. QEMU takes the committed images out of
// that header before it flushes the base. The top volume stores it, because every start reads the tags of that one.
type LowerLink struct {
	Link
	Overlay string // the path of the image with that header
}

// Tag returns the tag that stores the link on the top volume.
func (l LowerLink) Tag(top model.Volume) string {
	return model.TagLowerLink + l.encode(top) + ":" + EscapePath(l.Overlay)
}

// lowerLinks returns those that are bound to a volume.
func lowerLinks(top model.Volume) (all []LowerLink, _ error) {
	for _, tag := range top.TagsWith(model.TagLowerLink) {
		fields := strings.Split(strings.TrimPrefix(tag, model.TagLowerLink), ":")
		last := len(fields) - 1
		link, valid := decodeLink(fields[:last])
		overlay, err := UnescapePath(fields[last])
		if !valid || err != nil {
			return nil, unreadableTag(top, tag)
		}
		if fields[1] == binding(top) {
			all = append(all, LowerLink{link, overlay})
		}
	}
	return all, nil
}

// findOverlay returns the position of a link's overlay in a chain, or -1, and whether the linked image follows it.
func (s *Scanner) findOverlay(l LowerLink, chain []Layer) (depth int, follows bool) {
	depth = slices.IndexFunc(chain, func(layer Layer) bool { return s.SameImage(layer.Path, l.Overlay) })
	if depth < 0 || depth+1 == len(chain) {
		return depth, false
	}
	return depth, s.SameImage(chain[depth+1].Path, l.Path)
}

// ObsoleteLowerLinks returns the tags of a volume that do not describe its chain, whose data must be complete.
func (s *Scanner) ObsoleteLowerLinks(top model.Volume, chain []Layer) ([]string, error) {
	links, err := lowerLinks(top)
	obsolete := top.TagsWith(model.TagLowerLink)
	for _, l := range links {
		if _, follows := s.findOverlay(l, chain); follows {
			obsolete = slices.DeleteFunc(obsolete, func(tag string) bool { return tag == l.Tag(top) })
		}
	}
	return obsolete, err
}

// checkLowerLinks is CheckLink for the headers below the top. The tables of a base do not show whether a commit has reached
// the storage, but the committed images are right above it in either case.
func (s *Scanner) checkLowerLinks(ctx context.Context, top model.Volume, chain []Layer) error {
	links, err := lowerLinks(top)
	if err != nil {
		return err
	}
	for _, l := range links {
		depth, declared := s.findOverlay(l, chain)
		if depth <= 0 || s.names(chain[depth], l.Path) {
			continue
		}
		below := chain[depth+1:]
		if !declared {
			if below, err = s.formerChain(ctx, chain[depth], l.Link); err != nil {
				return cannotPutBack(top, l.Path, l.Tag(top), err)
			}
		}
		return &UnflushedError{Volume: top.Name(), Link: l.Link, Overlay: l.Overlay, Backing: slices.Concat(chain[1:depth+1], below)}
	}
	return nil
}

// awaitsCommit reports whether v is among the images that a block commit may have dropped too early from the stored chain of top.
func (s *Scanner) awaitsCommit(ctx context.Context, top model.Volume, stored []Layer, v model.Volume) bool {
	unflushed, found := errors.AsType[*UnflushedError](s.checkLowerLinks(ctx, top, stored))
	return found && slices.ContainsFunc(unflushed.Backing, func(l Layer) bool { return s.is(l.Path, v) })
}
