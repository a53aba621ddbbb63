package bootkeys

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Store is the UEFI variables with which a guest would start on this host.
type Store struct {
	Path    string
	Content []byte // secret
	// IsNew is set if the file does not exist yet, so that Content is that of the firmware's template.
	IsNew bool
}

// Load reads the variables of a guest. An error of the kind unsupported says why there are none that could be updated.
func Load(resolver *domain.Resolver, dom *domain.Domain, outline domain.Outline) (Store, error) {
	if !outline.UEFI {
		return Store{}, api.NewError(api.KindUnsupported, "it does not use UEFI")
	}
	locations := gueststate.Locations(dom, resolver)
	i := slices.IndexFunc(locations, func(l gueststate.Location) bool { return l.Name == gueststate.NVRAM })
	hasVarstore := slices.ContainsFunc(locations, func(l gueststate.Location) bool { return l.Name == "varstore" })
	if i < 0 || hasVarstore {
		return Store{}, api.NewError(api.KindUnsupported, "its UEFI variables are not in an NVRAM file; update them from within the guest")
	}

	store := Store{Path: locations[i].Path}
	var err error
	store.Content, err = gueststate.ReadFile(resolver.Root + store.Path)
	if err != nil {
		return Store{}, err
	}
	if len(store.Content) == 0 {
		store.IsNew = true
		store.Content, err = Template(resolver.Root, outline)
		if err != nil {
			return Store{}, err
		}
	}

	// virt-fw-vars guesses the format, and would open the backing file in a header that a guest has written to a raw NVRAM.
	isQcow2 := bytes.HasPrefix(store.Content, []byte("QFI\xfb"))
	if isQcow2 == (outline.NVRAMFormat == "qcow2") {
		return store, nil
	}
	if store.IsNew {
		return Store{}, notCreated(outline)
	}
	return Store{}, api.Errorf(api.KindUnsupported, "%s does not have the format that the definition states; correct that with %s",
		store.Path, api.Advise("virsh edit %s", outline.Name))
}

func notCreated(outline domain.Outline) error {
	return api.Errorf(api.KindUnsupported, "libvirt has yet to create its UEFI variables; run %s, and stop it again",
		api.Advise("virtlvm guest start %s", outline.Name))
}

// Template returns the variables that libvirt would give a guest at its first start. The error is of the kind unsupported if
// that cannot be foreseen.
func Template(root string, outline domain.Outline) ([]byte, error) {
	path := outline.NVRAMTemplate
	if path == "" && outline.Loader == "" && outline.EnrolledKeys != "" {
		path = selectTemplate(root, outline)
	}
	if path == "" {
		return nil, notCreated(outline)
	}
	content, err := os.ReadFile(root + path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the template of its UEFI variables: %w", err)
	}
	return content, nil
}

// descriptor describes a firmware; see QEMU's docs/interop/firmware.json.
type descriptor struct {
	Mapping struct {
		Template struct{ Filename, Format string } `json:"nvram-template"`
	}
	Targets []struct {
		Architecture string
		Machines     []string
	}
	Features []string
}

// selectTemplate returns the template of the first firmware that fits, or "". libvirt before 9.2 chooses it only at the start, so
// the definition does not name it.
func selectTemplate(root string, outline domain.Outline) string {
	files := map[string]string{}
	for _, dir := range []string{"/usr/share/qemu/firmware", "/etc/qemu/firmware"} { // the later one overrides
		paths, _ := filepath.Glob(root + dir + "/*.json")
		for _, path := range paths {
			files[filepath.Base(path)] = path
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		var d descriptor
		text, err := os.ReadFile(files[name])
		if err == nil && json.Unmarshal(text, &d) == nil && d.fits(outline) { // an empty file hides a firmware
			return d.Mapping.Template.Filename
		}
	}
	return ""
}

func (d descriptor) fits(outline domain.Outline) bool {
	hasKeys := slices.Contains(d.Features, "enrolled-keys")
	if d.Mapping.Template.Format != "raw" || hasKeys != (outline.EnrolledKeys == "yes") {
		return false
	}
	for _, target := range d.Targets {
		for _, pattern := range target.Machines {
			matches, err := filepath.Match(pattern, outline.Machine)
			if err == nil && matches && target.Architecture == outline.Arch {
				return true
			}
		}
	}
	return false
}
