package bootkeys

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

const (
	program = "virt-fw-vars"
	// certificateDirs matches where Debian and Red Hat install the certificates of the program.
	certificateDirs = "/usr/lib/python3*/*-packages/virt/firmware/certs"
	// microsoftGUID is the owner of Microsoft's certificates in a signature list.
	microsoftGUID = "77fa9abd-0359-4d32-bd60-28f4e78f784b"
)

// Tool runs virt-fw-vars on a host.
type Tool struct {
	Host    string
	Root    string // prefix of the host's paths
	Scratch string // a directory for temporary files
	Runner  run.Runner
}

// Check returns an error if the host lacks the program or one of the certificates.
func (t Tool) Check(ctx context.Context) error {
	if _, err := t.certificates(); err != nil {
		return err
	}
	return t.run(ctx, "--help")
}

// certificates returns the file of each current certificate, by its common name.
func (t Tool) certificates() (map[string]string, error) {
	dirs, err := filepath.Glob(t.Root + certificateDirs)
	if err != nil {
		return nil, err
	}
	if len(dirs) == 0 {
		return nil, api.Errorf(api.KindUnsupported,
			"%s is not installed on %s; install the package python3-virt-firmware there, on Debian 12 from bookworm-backports", program, t.Host)
	}

	files := map[string]string{}
	err = filepath.WalkDir(dirs[0], func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".pem" {
			return err
		}
		text, err := os.ReadFile(path) //nolint:gosec // a packaged file, which only root can replace
		files[commonName(text)] = path
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot read the certificates of %s on %s: %w", program, t.Host, err)
	}
	for _, s := range successions {
		if files[s.current] == "" {
			return nil, api.Errorf(api.KindUnsupported,
				"%s on %s lacks the certificate %q; upgrade the package python3-virt-firmware there", program, t.Host, s.current)
		}
	}
	return files, nil
}

// commonName returns "" for anything but a certificate.
func commonName(text []byte) string {
	block, _ := pem.Decode(text)
	if block == nil {
		return ""
	}
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return ""
	}
	return certificate.Subject.CommonName
}

func (t Tool) run(ctx context.Context, args ...string) error {
	if _, err := t.Runner.Run(ctx, run.Cmd{Name: program, Args: args}); err != nil {
		return api.Errorf(api.KindUnsupported, "%s has failed on %s: %s", program, t.Host, strings.TrimPrefix(err.Error(), program+": "))
	}
	return nil
}

// Update returns a variable store with the certificates that it lacks, and their names. It changes no file of a guest.
func (t Tool) Update(ctx context.Context, store []byte) (updated []byte, added []string, _ error) {
	files, err := t.certificates()
	if err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp(t.Scratch, "boot-keys-")
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(dir)

	input := filepath.Join(dir, "input")
	if err := os.WriteFile(input, store, 0o600); err != nil {
		return nil, nil, err
	}
	before, err := t.variables(ctx, input)
	if err != nil {
		return nil, nil, err
	}

	output := filepath.Join(dir, "output")
	args := []string{"--input", input, "--output", output}
	for _, s := range successions {
		if s.isDue(before[s.variable]) {
			args = append(args, "--add-"+strings.ToLower(s.variable), microsoftGUID, files[s.current])
			added = append(added, s.current)
		}
	}
	if len(added) == 0 {
		return store, nil, nil
	}
	if err := t.run(ctx, args...); err != nil {
		return nil, nil, err
	}

	after, err := t.variables(ctx, output)
	if err != nil {
		return nil, nil, err
	}
	if name := wrongVariable(before, after); name != "" {
		return nil, nil, api.Errorf(api.KindUnsupported,
			"%s on %s has not written the variable %q correctly; upgrade the package python3-virt-firmware there", program, t.Host, name)
	}
	updated, err = os.ReadFile(output)
	return updated, added, err
}

// variables returns the values in the variable store at a path, by name.
func (t Tool) variables(ctx context.Context, path string) (map[string][]byte, error) {
	if err := t.run(ctx, "--input", path, "--output-json", path+".json"); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(path + ".json")
	if err != nil {
		return nil, err
	}
	var dump struct {
		Variables []struct{ Name, Data string }
	}
	if err := json.Unmarshal(text, &dump); err != nil {
		return nil, fmt.Errorf("cannot read the output of %s: %w", program, err)
	}

	values := map[string][]byte{}
	for _, variable := range dump.Variables {
		values[variable.Name], err = hex.DecodeString(variable.Data)
		if err != nil {
			return nil, fmt.Errorf("cannot read the output of %s: %w", program, err)
		}
	}
	return values, nil
}

// wrongVariable returns a variable that an update has lost, altered or left outdated, or "".
func wrongVariable(before, after map[string][]byte) string {
	extended := map[string]bool{}
	for _, s := range successions {
		if s.isDue(after[s.variable]) {
			return s.variable
		}
		extended[s.variable] = true
	}
	for name, old := range before {
		now, exists := after[name]
		isKept := bytes.Equal(now, old) || (extended[name] && bytes.HasPrefix(now, old))
		if !exists || !isKept {
			return name
		}
	}
	return ""
}
