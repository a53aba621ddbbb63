package virt

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/digitalocean/go-libvirt"
)

// Migratable returns the XML that a migration sends, of the running guest or of its definition. It includes secrets.
func (v *Virt) Migratable(ctx context.Context, uuid string, where Where) ([]byte, error) {
	flags := libvirt.DomainXMLMigratable | libvirt.DomainXMLSecure
	if where == InDefinition {
		flags |= libvirt.DomainXMLInactive
	}
	return v.document(ctx, "read the XML of the guest", uuid, writeSockets, flags)
}

// Relocate changes the locations of disks and backing images in a domain document, and preserves everything else.
// newPath returns "" for an image that stays.
func Relocate(doc []byte, newPath func(DiskSource) string) ([]byte, error) {
	dec := xml.NewDecoder(bytes.NewReader(doc))
	var open, changed []startTag
	for {
		at := dec.InputOffset()
		token, err := dec.RawToken()
		if errors.Is(err, io.EOF) {
			return spliceTags(doc, changed)
		} else if err != nil {
			return nil, fmt.Errorf("cannot parse the XML of the guest: %w", err)
		}
		switch t := token.(type) {
		case xml.StartElement:
			open = append(open, startTag{t, at, dec.InputOffset()})
			if n := len(open); n > 3 && open[1].Name.Local == "devices" && open[2].Name.Local == "disk" && t.Name.Local == "source" {
				changed = append(changed, relocated(open[n-2], open[n-1], newPath)...)
			}
		case xml.EndElement:
			open = open[:max(0, len(open)-1)]
		}
	}
}

// relocated returns the new tags of a <source> and of its parent, if the image moves.
func relocated(parent, source startTag, newPath func(DiskSource) string) []startTag {
	path := newPath(DiskSource{Path: cmp.Or(source.get("dev"), source.get("file")), Pool: source.get("pool"), Volume: source.get("volume")})
	source = source.without("dev", "file", "pool", "volume", "mode")
	switch {
	case path == "":
		return nil
	case strings.HasPrefix(path, "/dev/"):
		return []startTag{parent.with("type", "block"), source.with("dev", path)}
	}
	return []startTag{parent.with("type", "file"), source.with("file", path)}
}

// spliceTags returns the document with each tag encoded in place of its original.
func spliceTags(doc []byte, tags []startTag) ([]byte, error) {
	slices.SortFunc(tags, func(a, b startTag) int { return cmp.Compare(b.begin, a.begin) })
	for _, t := range tags {
		var tag bytes.Buffer
		if err := t.encode(&tag, bytes.HasSuffix(doc[:t.end], []byte("/>"))); err != nil {
			return nil, err
		}
		doc = slices.Concat(doc[:t.begin], tag.Bytes(), doc[t.end:])
	}
	return doc, nil
}
