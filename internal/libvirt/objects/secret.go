package objects

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// Secret describes a secret, without its value.
type Secret struct {
	UUID      string `json:"uuid"`
	UsageType string `json:"usage_type,omitempty"`
	Usage     string `json:"usage,omitempty"` // the ID by which a definition can name it instead
	Private   bool   `json:"private,omitempty"`
	Ephemeral bool   `json:"ephemeral,omitempty"`
	HasValue  bool   `json:"has_value,omitempty"`
}

// Is reports whether a reference names the secret.
func (s Secret) Is(ref Ref) bool {
	if ref.Kind != KindSecret {
		return false
	}
	if ref.UsageType == "" {
		return s.UUID == ref.ID
	}
	return s.UsageType == ref.UsageType && s.Usage == ref.ID
}

// Refs returns the ways in which a definition can name the secret, beginning with its UUID.
func (s Secret) Refs() []Ref {
	refs := []Ref{SecretRef(s.UUID, "", "")}
	if s.Usage != "" {
		refs = append(refs, SecretRef("", s.UsageType, s.Usage))
	}
	return refs
}

// ParseSecret reads a <secret> document.
func ParseSecret(text string) (Secret, error) {
	root, err := parse(text, "secret")
	if err != nil {
		return Secret{}, err
	}
	secret := Secret{
		UUID:      childText(root, "uuid"),
		Usage:     cmp.Or(childText(root, "usage/volume"), childText(root, "usage/name"), childText(root, "usage/target")),
		Private:   root.SelectAttrValue("private", "") == "yes",
		Ephemeral: root.SelectAttrValue("ephemeral", "") == "yes",
	}
	if usage := root.SelectElement("usage"); usage != nil {
		secret.UsageType = usage.SelectAttrValue("type", "")
	}
	return secret, nil
}

// Secrets lists the persistent secrets, and opens no file with a value. With an error, it has the readable ones.
func (f Files) Secrets() ([]Secret, error) {
	uuids, failed := f.Names(SecretDir)
	var all []Secret
	for _, uuid := range uuids {
		secret, err := f.Secret(uuid)
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("cannot read secret %s: %w", uuid, err))
			continue
		}
		all = append(all, secret)
	}
	return all, failed
}

// Secret describes a persistent secret.
func (f Files) Secret(uuid string) (Secret, error) {
	text, err := f.Definition(SecretDir, uuid)
	if err != nil {
		return Secret{}, err
	}
	secret, err := ParseSecret(text)
	if err != nil {
		return Secret{}, err
	}

	secret.UUID = uuid
	for _, path := range ValuePaths(uuid) {
		exists, err := f.exists(path)
		if err != nil {
			return Secret{}, err
		}
		secret.HasValue = secret.HasValue || exists
	}
	return secret, nil
}

// ValuePaths returns the files that can have the value of a secret: in plain, or encrypted as by libvirt 12.1 and later.
func ValuePaths(uuid string) []string {
	return []string{SecretDir + "/" + uuid + ".base64", SecretDir + "/" + uuid + ".aes256cbc"}
}

// PlainValue returns the value of a secret, unless libvirt has encrypted it.
func (f Files) PlainValue(uuid string) (value []byte, isPlain bool, _ error) {
	text, err := os.ReadFile(string(f) + ValuePaths(uuid)[0])
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	value, err = base64.StdEncoding.DecodeString(string(text))
	return value, true, err
}
