package model

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
)

// Edition is the place of a volume among the images that a template has had under one name.
type Edition struct {
	// Name is the LV name of the first image.
	Name string
	// Series tells the template from another of the same name, whose image a move has brought into the VG.
	Series string
	// Number is 0 for the first image. Simultaneous replacements can have the same.
	Number int
}

// Tag returns the tag of the image.
func (e Edition) Tag() string {
	return fmt.Sprintf("%s1:%s:%d:%s", TagTemplate, e.Series, e.Number, e.Name)
}

var editionTag = regexp.MustCompile(`^1:([\w!#-]+):(\d+):([\w.+-]+)$`)

// Edition returns that of a volume. One without a readable tag is the first image under its own name.
func (v Volume) Edition() Edition {
	first := Edition{Name: v.LV, Series: v.ID.LV}
	value, _ := v.HasTagOf(TagTemplate)
	fields := editionTag.FindStringSubmatch(value)
	if fields == nil {
		return first
	}
	number, err := strconv.Atoi(fields[2])
	if err != nil {
		return first
	}
	return Edition{Name: fields[3], Series: fields[1], Number: number}
}

// TemplateName returns "vg/name", under which new guests get or once got a volume.
func (v Volume) TemplateName() string { return v.VG + "/" + v.Edition().Name }

// FormerTemplate reports whether a later image has taken the name of a template.
func (v Volume) FormerTemplate() bool { return v.Template() && v.HasTag(TagFormerTemplate) }

// Editions are the complete templates that have or had one name, oldest first.
type Editions []Volume

// EditionsOf selects those of "vg/name".
func EditionsOf(all []Volume, name string) (editions Editions) {
	for _, v := range all {
		_, isTagged := v.HasTagOf(TagTemplate) // it keeps the name while it is writable, as for a resize
		isImage := isTagged || v.Template()
		if isImage && v.Current() && v.TemplateName() == name {
			editions = append(editions, v)
		}
	}
	slices.SortFunc(editions, func(a, b Volume) int {
		return cmp.Or(cmp.Compare(a.Edition().Number, b.Edition().Number), cmp.Compare(a.LV, b.LV))
	})
	return editions
}

// Offered returns those that are not tagged as former templates. The last is the one that new guests get.
func (editions Editions) Offered() Editions {
	return slices.DeleteFunc(slices.Clone(editions), Volume.FormerTemplate)
}

// Newest returns the image that new guests get, or the zero value if all are former templates. rival is an image of another series
// that claims the name too, or the zero value.
func (editions Editions) Newest() (newest, rival Volume) {
	offered := editions.Offered()
	if len(offered) == 0 {
		return Volume{}, Volume{}
	}
	newest = offered[len(offered)-1]
	for _, v := range offered {
		if v.Edition().Series != newest.Edition().Series {
			rival = v
		}
	}
	return newest, rival
}
