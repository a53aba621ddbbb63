package domain

import (
	"slices"

	"virtlvm/internal/base/memo"
)

var parsedDefinitions, parsedStatuses memo.Cache[*Domain]

// ParseCached is Parse for a definition that is read often. The caller may change the fields and the list of disks of the
// result, but not the images of the disks.
func ParseCached(doc []byte) (*Domain, error) {
	return copyOfCached(parsedDefinitions.Parse(doc, Parse))
}

// ParseStatusCached is ParseCached for a status file.
func ParseStatusCached(doc []byte) (*Domain, error) {
	return copyOfCached(parsedStatuses.Parse(doc, ParseStatus))
}

func copyOfCached(shared *Domain, err error) (*Domain, error) {
	if err != nil {
		return shared, err
	}
	dom := *shared
	dom.Disks = slices.Clone(dom.Disks)
	return &dom, nil
}
