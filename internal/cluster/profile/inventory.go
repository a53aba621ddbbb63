package profile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/libvirt/prereq"
)

// libvirt's directories with one NAME.xml for each persistent object. Reading them does not start an idle libvirt.
const (
	secretDir  = "/etc/libvirt/secrets" //nolint:gosec // the name of a directory
	filterDir  = "/etc/libvirt/nwfilter"
	networkDir = "/etc/libvirt/qemu/networks"
)

// Inventory lists the persistent objects of libvirt that guests refer to.
type Inventory struct {
	Secrets  []Secret `json:"secrets,omitempty"`
	Filters  []string `json:"filters,omitempty"`
	Networks []string `json:"networks,omitempty"`
}

// Secret describes a secret that has a value.
type Secret struct {
	UUID    string `json:"uuid"`
	Usage   string `json:"usage,omitempty"` // the ID by which a definition can name it instead
	Private bool   `json:"private,omitempty"`
}

// readInventory reads libvirt's files below a root directory. With an error, the part that it belongs to is incomplete.
func readInventory(root string) (Inventory, map[Part]error) {
	var in Inventory
	errs := map[Part]error{}
	in.Secrets, errs[PartSecrets] = readSecrets(root + secretDir)
	in.Filters, errs[PartFilters] = objectsIn(root + filterDir)
	in.Networks, errs[PartNetworks] = objectsIn(root + networkDir)
	return in, errs
}

func objectsIn(dir string) ([]string, error) {
	files, err := filesIn(dir)
	return withSuffix(files, ".xml"), err
}

func filesIn(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var files []string
	for _, entry := range entries {
		files = append(files, entry.Name())
	}
	return files, err
}

// withSuffix returns the names that have a suffix, without it.
func withSuffix(files []string, suffix string) (names []string) {
	for _, file := range files {
		if name, found := strings.CutSuffix(file, suffix); found {
			names = append(names, name)
		}
	}
	return names
}

// readSecrets never opens the file of a value, which is UUID.base64 or, if libvirt encrypts it, UUID.aes256cbc.
func readSecrets(dir string) ([]Secret, error) {
	files, failed := filesIn(dir)
	var secrets []Secret
	for _, uuid := range withSuffix(files, ".xml") {
		_, isPlain := slices.BinarySearch(files, uuid+".base64")
		_, isEncrypted := slices.BinarySearch(files, uuid+".aes256cbc")
		if !isPlain && !isEncrypted {
			continue
		}
		secret, err := readSecret(dir, uuid)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		secrets = append(secrets, secret)
	}
	return secrets, failed
}

func readSecret(dir, uuid string) (Secret, error) {
	path := filepath.Join(dir, uuid+".xml")
	text, err := os.ReadFile(path)
	if err != nil {
		return Secret{}, err
	}
	usage, isPrivate, err := prereq.ParseSecret(text)
	if err != nil {
		return Secret{}, fmt.Errorf("cannot parse %s: %w", path, err)
	}
	return Secret{UUID: uuid, Usage: usage, Private: isPrivate}, nil
}
