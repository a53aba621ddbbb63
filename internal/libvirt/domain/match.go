package domain

import (
	"errors"
	"html"
	"regexp"
	"slices"
	"strings"
)

// candidateError is a failure to resolve a source that could be a logical volume.
type candidateError struct {
	error
	ref Ref
}

func (e candidateError) Unwrap() error { return e.error }

// Candidate returns what is known about the logical volume behind an error of Resolve; empty fields match any
// volume. It returns false if nothing suggests a logical volume, as with a file on an unresponsive NFS mount.
func Candidate(err error) (Ref, bool) {
	var c candidateError
	ok := errors.As(err, &c)
	return c.ref, ok
}

// Matches reports whether r could refer to a logical volume. Empty fields of r match any value.
func (r Ref) Matches(vg, lv, dmUUID string) bool {
	return (r.VG == "" || r.VG == vg) && (r.LV == "" || r.LV == lv) && (r.DMUUID == "" || r.DMUUID == dmUUID)
}

// Names reports whether a source is the given logical volume. It fails only if the source cannot be resolved and
// could be that volume.
func (r *Resolver) Names(s Source, vg, lv, dmUUID string) (bool, error) {
	ref, isLV, err := r.Resolve(s)
	if c, ok := Candidate(err); ok && c.Matches(vg, lv, dmUUID) {
		return false, err
	}
	return isLV && ref.Matches(vg, lv, dmUUID), nil
}

var (
	// A path ends at markup, or, within a QEMU option or damaged markup, at a comma or white space.
	wholePath  = regexp.MustCompile(`/[^'"<>\x00]+`)
	shortPath  = regexp.MustCompile(`/[^'"<>\x00,\s]+`)
	poolVolume = regexp.MustCompile(`\bvolume\s*=\s*['"]?([^'"<>\s]+)`)
)

// MayName reports whether a definition with Err set could refer to the given logical volume, judging by its text.
// A file that cannot be read could refer to any volume.
func (r *Resolver) MayName(d *Domain, vg, lv, dmUUID string) bool {
	if d.text == nil {
		return d.Err != nil
	}
	text := strings.ReplaceAll(*d.text, "</", "<")
	for _, m := range poolVolume.FindAllStringSubmatch(text, -1) {
		if html.UnescapeString(m[1]) == lv {
			return true
		}
	}
	paths := append(wholePath.FindAllString(text, -1), shortPath.FindAllString(html.UnescapeString(text), -1)...)
	return slices.ContainsFunc(paths, func(path string) bool {
		named, err := r.Names(Source{Path: html.UnescapeString(path)}, vg, lv, dmUUID)
		return named || err != nil
	})
}
