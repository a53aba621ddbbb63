package seed

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/ssh"
)

// MaxText is the largest user-data or network-config, in bytes.
const MaxText = 256 << 10

// otherFormats are the beginnings by which cloud-init and Cloudbase-Init recognize user-data, other than #cloud-config.
var otherFormats = []string{
	"#!", "#include", "#cloud-boothook", "#cloud-config-archive", "#cloud-config-jsonp", "#part-handler", "## template:",
	"content-type:", "mime-version:", "#ps1", "rem cmd", "<powershell>", "<script>",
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
	if !strings.HasPrefix(start, "#cloud-config") {
		return errors.New("cloud-init would ignore it; begin it with the line #cloud-config, or with #! for a script")
	}
	_, err := mapping(text)
	return err
}

func checkNetworkConfig(text string) error {
	config, err := mapping(text)
	if inner, ok := config["network"].(map[string]any); ok {
		config = inner
	}
	if err == nil && config["version"] != 1 && config["version"] != 2 && config["config"] != "disabled" {
		return errors.New("it must contain 'version: 1' or 'version: 2'")
	}
	return err
}

var errorLine = regexp.MustCompile(`^yaml: (?:unmarshal errors:\s+)?line (\d+):`)

// mapping parses a YAML document whose top level is a mapping.
func mapping(text string) (m map[string]any, _ error) {
	err := yaml.Unmarshal([]byte(text), &m)
	if err == nil {
		return m, nil
	}
	where := ""
	if line := errorLine.FindStringSubmatch(err.Error()); line != nil {
		where = " near line " + line[1]
	}
	return nil, fmt.Errorf("it is not a valid YAML mapping%s; check the indentation, quotes and duplicate keys", where)
}
