package seed

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/ssh"
)

// MaxText is the largest user-data or network-config, in bytes.
const MaxText = 256 << 10

// otherFormats are the beginnings by which cloud-init and Cloudbase-Init recognize user-data, other than #cloud-config.
var otherFormats = []string{
	"#!", "#include", "#cloud-boothook", "#cloud-config-archive", "#cloud-config-jsonp", "#part-handler", "## template: jinja",
	"#ps1", "rem cmd", "<powershell>", "<script>",
}

// Check refuses content that cloud-init would ignore. The error quotes none of it, because it can contain passwords.
func (c Content) Check() error {
	for i, key := range c.SSHKeys {
		if _, _, _, _, err := ssh.ParseAuthorizedKey([]byte(key)); err != nil || strings.ContainsAny(key, "\r\n") {
			return fmt.Errorf("SSH key %d is not a public key in the format of OpenSSH; specify a file such as ~/.ssh/id_ed25519.pub", i+1)
		}
	}
	for _, f := range []struct {
		name, text string
		check      func(string) error
	}{{"user-data", c.UserData, checkUserData}, {"network-config", c.NetworkConfig, checkNetworkConfig}} {
		if len(f.text) > MaxText {
			return fmt.Errorf("the %s is larger than %d KiB; let the guest download large files", f.name, MaxText>>10)
		}
		if err := f.check(f.text); f.text != "" && err != nil {
			return fmt.Errorf("invalid %s: %w", f.name, err)
		}
	}
	return nil
}

func checkUserData(text string) error {
	start := strings.ToLower(strings.TrimSpace(text))
	if slices.ContainsFunc(otherFormats, func(prefix string) bool { return strings.HasPrefix(start, prefix) }) {
		return nil
	}
	switch {
	case strings.HasPrefix(start, "#cloud-config"):
	case strings.Contains(strings.ToLower(text[:min(len(text), 4096)]), "mime-version:"):
		return nil
	case strings.HasPrefix(start, "## template"):
		return errors.New("cloud-init would ignore it; line 1 must be exactly '## template: jinja'")
	case strings.HasPrefix(start, "content-type:"):
		return errors.New("cloud-init would ignore it; add 'MIME-Version: 1.0' after line 1")
	default:
		return errors.New("cloud-init would ignore it; line 1 must be #cloud-config, or begin with #! for a script")
	}
	_, err := mapping(text)
	return err
}

func checkNetworkConfig(text string) error {
	config, err := mapping(text)
	if inner := valueOf(config, "network"); inner.Kind == yaml.MappingNode {
		config = inner
	}
	version := valueOf(config, "version")
	if err == nil && (version.Tag != "!!int" || version.Value != "1" && version.Value != "2") && valueOf(config, "config").Value != "disabled" {
		return errors.New("it must contain 'version: 1' or 'version: 2'")
	}
	return err
}
