package objects

import (
	"cmp"
	"slices"
	"strings"
	"uuid"

	"github.com/beevik/etree"
)

// Kind is that of an object which follows its guests.
type Kind string

// The kinds.
const (
	KindSecret Kind = "secret"
	KindFilter Kind = "network filter"
	// KindNetwork only comes from a backup.
	KindNetwork Kind = "network"
)

// UsageVolume is the usage type of a secret that encrypts a disk.
const UsageVolume = "volume"

// Ref is how a definition names a secret or a network filter.
type Ref struct {
	Kind Kind `json:"kind"`
	// ID is the name of a filter, or the UUID of a secret. With UsageType, it is the usage ID of a secret.
	ID        string `json:"id"`
	UsageType string `json:"usage_type,omitempty"`
}

func (r Ref) String() string {
	return strings.TrimSpace(r.UsageType + " " + string(r.Kind) + " " + r.ID)
}

// Compare orders references.
func (r Ref) Compare(other Ref) int {
	return cmp.Or(cmp.Compare(r.Kind, other.Kind), cmp.Compare(r.ID, other.ID), cmp.Compare(r.UsageType, other.UsageType))
}

// SecretRef names a secret by its UUID or, if that is empty, by its usage.
func SecretRef(id, usageType, usage string) Ref {
	if id == "" {
		return Ref{Kind: KindSecret, ID: usage, UsageType: usageType}
	}
	if parsed, err := uuid.Parse(id); err == nil {
		id = parsed.String()
	}
	return Ref{Kind: KindSecret, ID: id}
}

// FilterRef names a network filter.
func FilterRef(name string) Ref { return Ref{Kind: KindFilter, ID: name} }

// RefsOf returns the secrets and filters that a <domain> document names. libvirt takes a secret wherever it takes a storage source:
// in a disk and its backing chain, a SCSI host device and the NVRAM.
func RefsOf(definition string) ([]Ref, error) {
	dom, err := parse(definition, "domain")
	if err != nil {
		return nil, err
	}

	var refs []Ref
	for _, secret := range slices.Concat(dom.FindElements("devices//secret"), dom.FindElements("os//secret")) {
		usageType := secret.SelectAttrValue("type", "")
		if secret.Parent().Tag == "encryption" {
			usageType = UsageVolume
		}
		refs = append(refs, SecretRef(secret.SelectAttrValue("uuid", ""), usageType, secret.SelectAttrValue("usage", "")))
	}
	for _, encryption := range dom.FindElements("devices/tpm/backend/encryption") {
		refs = append(refs, SecretRef(encryption.SelectAttrValue("secret", ""), "", ""))
	}
	refs = append(refs, filterRefs(dom.FindElements("devices/interface/filterref"))...)

	refs = slices.DeleteFunc(refs, func(r Ref) bool { return r.ID == "" })
	slices.SortFunc(refs, Ref.Compare)
	return slices.Compact(refs), nil
}

func filterRefs(elements []*etree.Element) (refs []Ref) {
	for _, e := range elements {
		refs = append(refs, FilterRef(e.SelectAttrValue("filter", "")))
	}
	return refs
}
