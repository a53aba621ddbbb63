package setup

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/peer"
)

const (
	authorizedKeys = "/root/.ssh/authorized_keys"
	// keysPrefix distinguishes the encoded keys from the output of login scripts.
	keysPrefix = "virtlvm-keys-"
)

var (
	encodedKeys = regexp.MustCompile(keysPrefix + `([[:xdigit:]]+)`)
	publicKey   = regexp.MustCompile(`(?:ssh|ecdsa)-[\w@.-]+ AAAA[A-Za-z0-9+/=]+`)
)

// hostKeys are the public keys of a host, each as "TYPE BASE64". The receiver builds the file entries itself, so a
// peer cannot choose the options of its key.
type hostKeys struct {
	Host   string   `json:"host"`
	Daemon string   `json:"daemon"`
	Server []string `json:"server"`
}

func forcedCommand(host string) string { return `command="virtlvm relay --peer ` + host + `"` }

func (h *Host) knownHostsFile() string { return filepath.Join(h.Config.Peers.SSHDir, "known_hosts") }

// offerKeys creates the daemon's key if necessary and encodes this host's public keys as one shell-safe word.
func (h *Host) offerKeys(ctx context.Context, name string) (string, error) {
	a, err := peer.Authorize(ctx, h.Runner, name, h.path(h.Config.Peers.SSHDir), h.path("/etc/ssh"))
	if err != nil {
		return "", err
	}
	data, err := json.Marshal(hostKeys{name, publicKey.FindString(a.AuthorizedKeys), publicKey.FindAllString(strings.Join(a.KnownHosts, "\n"), -1)})
	return keysPrefix + hex.EncodeToString(data), err
}

func decodeKeys(text string) (keys hostKeys, err error) {
	data, err := hex.DecodeString(strings.TrimPrefix(encodedKeys.FindString(text), keysPrefix))
	invalid := func(key string) bool { return key == "" || publicKey.FindString(key) != key }
	if err != nil || json.Unmarshal(data, &keys) != nil || api.CheckHostName(keys.Host) != nil || invalid(keys.Daemon) || slices.ContainsFunc(keys.Server, invalid) {
		return hostKeys{}, api.Errorf(api.KindBadRequest, "the other host did not send valid public keys")
	}
	return keys, nil
}

// knownAs returns the address of a host as known_hosts has it.
func (h *Host) knownAs(name string) (string, error) {
	target, err := h.target(name)
	address := cmp.Or(target.Host, name)
	if target.Port != 0 && target.Port != 22 {
		address = fmt.Sprintf("[%s]:%d", address, target.Port)
	}
	return address, err
}

// installKeys writes authorized_keys last, because its entry marks the exchange as complete.
func (h *Host) installKeys(keys hostKeys) error {
	address, err := h.knownAs(keys.Host)
	if err != nil {
		return err
	}
	before, err := h.read(h.knownHostsFile())
	if err != nil {
		return err
	}
	if err := h.replace(h.knownHostsFile(), before, setKeys(before, address+" ", "", keys.Server...), 0o600); err != nil {
		return err
	}
	if before, err = h.read(authorizedKeys); err != nil {
		return err
	}
	after, err := authorize(before, keys)
	if err != nil {
		return err
	}
	return h.replace(authorizedKeys, before, after, 0o600)
}

// authorize returns authorized_keys with the daemon key of a peer. An existing entry keeps its options, such as from=.
func authorize(text string, keys hostKeys) (string, error) {
	switch entry := regexp.MustCompile(`(?m)^[^#\n]*` + regexp.QuoteMeta(keys.Daemon)).FindString(text); {
	case entry == "":
		return setKeys(text, forcedCommand(keys.Host)+",restrict ", " virtlvm@"+keys.Host, keys.Daemon), nil
	case strings.Contains(entry, forcedCommand(keys.Host)):
		return text, nil
	}
	// sshd uses the first entry of a key, and changing it would lock out the original of a cloned host.
	return "", fmt.Errorf("the peer key of %s is already authorized under another name; if that host was cloned or renamed, delete id_ed25519 from its ssh_dir (by default /etc/virtlvm/ssh)", keys.Host)
}

// setKeys returns text with exactly the given keys on the lines that start with prefix. This removes the keys of a
// host that has been replaced.
func setKeys(text, prefix, suffix string, keys ...string) string {
	var kept strings.Builder
	present := map[string]bool{}
	for line := range strings.Lines(text) {
		if key := publicKey.FindString(line); strings.HasPrefix(line, prefix) && len(keys) > 0 {
			if present[key] = true; !slices.Contains(keys, key) {
				continue
			}
		}
		kept.WriteString(line)
	}
	text = kept.String()
	for _, key := range keys {
		if !present[key] {
			text = appendLines(text, prefix+key+suffix)
		}
	}
	return text
}
