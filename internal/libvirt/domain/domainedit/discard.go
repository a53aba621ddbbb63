package domainedit

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/beevik/etree"

	"virtlvm/internal/base/memo"
	"virtlvm/internal/libvirt/platform"
)

// RiskyDiscards returns the targets of the disks that have a setting with a risk. The document is a definition, a status file, a
// snapshot of libvirt or a <disk> element.
func RiskyDiscards(document []byte, risk platform.DiscardRisk) (targets []string, _ error) {
	if !MayBeRisky(document, risk) {
		return nil, nil
	}
	targets, err := foundRisks.Parse(fmt.Appendf(nil, "%d %s", risk, document), func([]byte) ([]string, error) {
		return findRisky(document, risk)
	})
	return slices.Clone(targets), err
}

// foundRisks is by document and risk. An idle host asks about each running guest twice a minute.
var foundRisks memo.Cache[[]string]

func findRisky(document []byte, risk platform.DiscardRisk) (targets []string, _ error) {
	doc, err := read(document)
	if err != nil {
		return nil, err
	}
	for _, disk := range doc.FindElements("//disk") {
		if len(riskySettings(disk, risk)) > 0 && !slices.Contains(targets, targetOf(disk)) {
			targets = append(targets, targetOf(disk))
		}
	}
	return targets, nil
}

// MayBeRisky is false for most documents in which RiskyDiscards finds nothing. It does not parse them.
func MayBeRisky(document []byte, risk platform.DiscardRisk) bool {
	noUnref := risk >= platform.NoUnrefRisk && bytes.Contains(document, []byte("discard_no_unref"))
	return noUnref || (risk >= platform.UnmapRisk && bytes.Contains(document, []byte("unmap")))
}

// WithSafeDiscards removes what RiskyDiscards finds, from all disks or only from those with some targets. It returns the
// document itself if there is nothing to remove.
func WithSafeDiscards(document []byte, risk platform.DiscardRisk, only ...string) ([]byte, error) {
	if !MayBeRisky(document, risk) {
		return document, nil
	}
	doc, err := read(document)
	if err != nil {
		return nil, err
	}
	changed := false
	for _, disk := range doc.FindElements("//disk") {
		isSelected := len(only) == 0 || slices.Contains(only, targetOf(disk))
		if isSelected && removeRisky(disk, risk) {
			changed = true
		}
	}
	if !changed {
		return document, nil
	}
	return doc.WriteToBytes()
}

func removeRisky(disk *etree.Element, risk platform.DiscardRisk) (changed bool) {
	risky := riskySettings(disk, risk)
	for _, name := range risky {
		disk.SelectElement("driver").RemoveAttr(name)
	}
	return len(risky) > 0
}

// riskySettings names attributes of the <driver> of a disk. The faults are in the code that writes qcow2 images.
func riskySettings(disk *etree.Element, risk platform.DiscardRisk) (names []string) {
	writesQcow2 := attrAt(disk, "driver", "type") == "qcow2" && disk.SelectElement("readonly") == nil
	if !writesQcow2 {
		return nil
	}
	if risk >= platform.NoUnrefRisk && attrAt(disk, "driver", "discard_no_unref") == "on" {
		names = append(names, "discard_no_unref")
	}
	if risk >= platform.UnmapRisk && attrAt(disk, "driver", "discard") == "unmap" {
		names = append(names, "discard")
	}
	return names
}
