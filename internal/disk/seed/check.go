package seed

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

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

// encodedStart matches gzip, #cloud-config, #!/ and Content-Type in base64.
var encodedStart = regexp.MustCompile(`^\s*(H4sI|I2Nsb3VkLWNvbmZp|IyEv|Q29udGVudC1UeXBl)`)

// Check refuses content that cloud-init would ignore. The error quotes none of it, because it can contain passwords.
func (c Content) Check() error {
	for i, key := range c.plainKeys() {
		if !isAuthorizedKey(key) {
			return fmt.Errorf("SSH key %d is not a public key in the format of OpenSSH, which is one line such as \"ssh-ed25519 AAAA... "+
				"COMMENT\"; copy it again", i+1)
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

// plainKeys returns the SSH keys without the no-break spaces and invisible characters that chats and web pages add.
// sshd would ignore such a line.
func (c Content) plainKeys() (keys []string) {
	plain := func(r rune) rune {
		switch {
		case unicode.Is(unicode.Zs, r):
			return ' '
		case unicode.Is(unicode.Cf, r):
			return -1
		}
		return r
	}
	for _, key := range c.SSHKeys {
		keys = append(keys, strings.Map(plain, key))
	}
	return keys
}

// keyOptions are the options that sshd(8) accepts before a key in authorized_keys, in lower case and without the prefix "no-".
var keyOptions = []string{
	"agent-forwarding", "cert-authority", "command", "environment", "expiry-time", "from", "permitlisten", "permitopen", "port-forwarding",
	"principals", "pty", "restrict", "touch-required", "tunnel", "user-rc", "verify-required", "x11-forwarding",
}

// isAuthorizedKey reports whether sshd would use a line. It ignores one with an unknown option, such as the host in a line of known_hosts.
func isAuthorizedKey(line string) bool {
	_, _, options, _, err := ssh.ParseAuthorizedKey([]byte(line))
	if err != nil || strings.ContainsAny(line, "\r\n") {
		return false
	}
	for _, option := range options {
		name, _, _ := strings.Cut(strings.ToLower(option), "=")
		if !slices.Contains(keyOptions, strings.TrimPrefix(name, "no-")) {
			return false
		}
	}
	return true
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
	case encodedStart.MatchString(text):
		return errors.New("it is encoded in base64; specify the text itself, and turn off gzip and base64_encode in OpenTofu")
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
