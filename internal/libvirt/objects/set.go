package objects

import (
	"errors"
	"fmt"
	"io/fs"
)

// Set has the XML of network filters and networks, by name.
type Set struct {
	Filters  map[string]string `json:"filters,omitempty"`
	Networks map[string]string `json:"networks,omitempty"`
}

// IsZero reports whether the set is empty.
func (s Set) IsZero() bool { return len(s.Filters)+len(s.Networks) == 0 }

// SetOf returns the persistent networks and filters that a <domain> document needs, including the filters to which other filters
// refer. It omits libvirt's own filters, and what this host lacks.
func (f Files) SetOf(definition string) (Set, error) {
	dom, err := parse(definition, "domain")
	if err != nil {
		return Set{}, err
	}
	set := Set{Filters: map[string]string{}, Networks: map[string]string{}}
	for _, source := range dom.FindElements("devices/interface/source[@network]") {
		name := source.SelectAttrValue("network", "")
		text, err := f.Definition(NetworkDir, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return Set{}, err
		}
		set.Networks[name] = text
	}
	err = f.addFilters(set.Filters, filterRefs(dom.FindElements("devices/interface/filterref")))
	return set, err
}

func (f Files) addFilters(into map[string]string, refs []Ref) error {
	for _, ref := range refs {
		if into[ref.ID] != "" {
			continue
		}
		text, err := f.Definition(FilterDir, ref.ID)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		filter, err := ParseFilter(text)
		if err != nil {
			return fmt.Errorf("cannot read %s: %w", ref, err)
		}
		if filter.Digest == builtinDigest {
			continue
		}
		into[ref.ID] = text
		if err := f.addFilters(into, filter.Refers); err != nil {
			return err
		}
	}
	return nil
}
