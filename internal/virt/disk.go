package virt

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// DiskSource is a block device, a file or a storage pool volume.
type DiskSource struct {
	Path         string
	Pool, Volume string
	// Format is "raw" or "qcow2". An empty format matches any and changes nothing.
	Format string
}

// String is for messages.
func (s DiskSource) String() string {
	if s.Pool != "" {
		return s.Pool + "/" + s.Volume
	}
	return s.Path
}

// isDevice reports whether a new source is declared as a block device rather than as a file.
func isDevice(path string) bool { return strings.HasPrefix(path, "/dev/") }

func (s DiskSource) at(o DiskSource) bool {
	return s.Path == o.Path && s.Pool == o.Pool && s.Volume == o.Volume
}

// startTag is a start tag and its position in a document.
type startTag struct {
	xml.StartElement
	begin, end int64
}

// diskElement locates a <disk>. Only the tags that change are encoded again, because a round trip through libvirtxml
// would drop whatever that library does not know.
type diskElement struct {
	disk, driver, source startTag
	end                  int64
	target               string
}

// replaceSource returns the <disk> element of a target with a new source and format. Everything else is preserved.
func replaceSource(doc []byte, target string, from, to DiskSource) ([]byte, error) {
	found := diskElements(doc, target)
	if len(found) == 0 {
		return nil, fmt.Errorf("it has no disk %s", target)
	}
	return found[0].replace(doc, from, to)
}

// replaceSources returns the whole document, with the disk changed in each definition that has it at from.
func replaceSources(doc []byte, target string, from, to DiskSource) []byte {
	for _, e := range slices.Backward(diskElements(doc, target)) {
		if disk, err := e.replace(doc, from, to); err == nil {
			doc = slices.Concat(doc[:e.disk.begin], disk, doc[e.end:])
		}
	}
	return doc
}

// diskElements finds a disk in a <domain>, or in the definitions within a <domainsnapshot>.
func diskElements(doc []byte, target string) (found []diskElement) {
	dec := xml.NewDecoder(bytes.NewReader(doc))
	var path []string
	var e diskElement
	for {
		at := dec.InputOffset()
		token, err := dec.RawToken()
		if err != nil {
			return found
		}
		switch t := token.(type) {
		case xml.StartElement:
			path = append(path, qualified(t.Name).Local)
			e.record(path, startTag{t, at, dec.InputOffset()})
		case xml.EndElement:
			if len(path) == 0 || path[len(path)-1] != qualified(t.Name).Local {
				return nil
			}
			if e.end = dec.InputOffset(); is(path, "devices", "disk") && e.target == target {
				found = append(found, e)
			}
			path = path[:len(path)-1]
		}
	}
}

func (e *diskElement) record(path []string, t startTag) {
	switch {
	case is(path, "devices", "disk"):
		*e = diskElement{disk: t}
	case is(path, "devices", "disk", "target"):
		e.target = t.get("dev")
	case is(path, "devices", "disk", "driver"):
		e.driver = t
	case is(path, "devices", "disk", "source"):
		e.source = t
	}
}

func (e *diskElement) replace(doc []byte, from, to DiskSource) ([]byte, error) {
	current := DiskSource{Path: cmp.Or(e.source.get("dev"), e.source.get("file")), Pool: e.source.get("pool"), Volume: e.source.get("volume")}
	if !current.at(from) || current == (DiskSource{}) {
		return nil, fmt.Errorf("the source of disk %s is %q, not %q", e.target, current, from)
	}
	source := e.source.without("dev", "file", "pool", "volume")
	tags := []startTag{e.disk.with("type", "block"), source.with("dev", to.Path)}
	if to.Pool != "" {
		tags = []startTag{e.disk.with("type", "volume"), source.with("pool", to.Pool).with("volume", to.Volume)}
	} else if !isDevice(to.Path) {
		tags = []startTag{e.disk.with("type", "file"), source.with("file", to.Path)}
	}
	if to.Format != "" && to.Format != cmp.Or(e.driver.get("type"), "raw") {
		if e.driver.end == 0 {
			return nil, errors.New("the disk has no <driver> element in which to set the format")
		}
		tags = append(tags, e.driver.with("type", to.Format))
	}
	slices.SortFunc(tags, func(a, b startTag) int { return cmp.Compare(a.begin, b.begin) })
	var out bytes.Buffer
	at := e.disk.begin
	for _, t := range tags {
		out.Write(doc[at:t.begin])
		if err := t.encode(&out, bytes.HasSuffix(doc[:t.end], []byte("/>"))); err != nil {
			return nil, err
		}
		at = t.end
	}
	out.Write(doc[at:e.end])
	return out.Bytes(), nil
}

// is compares the part of a path that lies within a definition.
func is(path []string, want ...string) bool {
	if path[0] == "domainsnapshot" {
		path = path[1:]
	}
	return len(path) > 0 && slices.Equal(path[1:], want)
}

func (t startTag) get(name string) string {
	if i := slices.IndexFunc(t.Attr, named(name)); i >= 0 {
		return t.Attr[i].Value
	}
	return ""
}

func (t startTag) without(names ...string) startTag {
	t.Attr = slices.DeleteFunc(slices.Clone(t.Attr), named(names...))
	return t
}

func (t startTag) with(name, value string) startTag {
	t = t.without(name)
	t.Attr = append(t.Attr, xml.Attr{Name: xml.Name{Local: name}, Value: value})
	return t
}

// encode writes the tag, followed by an end tag if the original was self-closing.
func (t startTag) encode(out *bytes.Buffer, selfClosing bool) error {
	start := t.Copy()
	for i, a := range start.Attr {
		start.Attr[i].Name = qualified(a.Name)
	}
	enc := xml.NewEncoder(out)
	err := enc.EncodeToken(start)
	if err == nil && selfClosing {
		err = enc.EncodeToken(start.End())
	}
	return errors.Join(err, enc.Flush())
}

func named(names ...string) func(xml.Attr) bool {
	return func(a xml.Attr) bool { return a.Name.Space == "" && slices.Contains(names, a.Name.Local) }
}

// qualified moves the prefix of a raw name into its local part. The encoder would treat it as a namespace URI.
func qualified(n xml.Name) xml.Name {
	if n.Space == "" {
		return n
	}
	return xml.Name{Local: n.Space + ":" + n.Local}
}
