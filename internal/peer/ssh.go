package peer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/relay"
)

// Files in peers.ssh_dir.
const (
	keyFile   = "id_ed25519"
	hostsFile = "known_hosts"
)

// sshOptions returns the daemon's ssh options: its own key, strict host key checking and no connection
// sharing. Root's keys are tried if that key is missing or rejected.
func sshOptions(dir string) []string {
	options := []string{
		"StrictHostKeyChecking=yes",
		"UserKnownHostsFile=" + filepath.Join(dir, hostsFile) + " ~/.ssh/known_hosts",
		"UpdateHostKeys=no",
		"ControlMaster=no",
		"ControlPath=none",
		"ClearAllForwardings=yes",
		"ForwardAgent=no",
		"ForwardX11=no",
		"PermitLocalCommand=no",
	}
	key := filepath.Join(dir, keyFile)
	if _, err := os.Stat(key); err == nil {
		// IdentityFile replaces the default keys, so list those too.
		options = append(options, "IdentitiesOnly=yes", "IdentityFile="+key,
			"IdentityFile=~/.ssh/id_ed25519", "IdentityFile=~/.ssh/id_ecdsa", "IdentityFile=~/.ssh/id_rsa")
	}
	return options
}

// sshEnv returns a minimal environment, without the daemon's variables or an agent.
func sshEnv() []string {
	env := []string{"LC_ALL=C", "SSH_ASKPASS_REQUIRE=never"}
	for _, name := range []string{"PATH", "HOME"} {
		if v, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+v)
		}
	}
	return env
}

// defaultName is how sanlock names a host that has no our_host_name: a random uuid, a dot
// and the start of the host's name (sanlock.conf(5)).
var defaultName = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\.`)

// explainDial describes a failed relay connection and its remedy on one line.
func (w where) explainDial(err error) error {
	var e *relay.DialError
	if !errors.As(err, &e) {
		return w.unreachable(err.Error(), err)
	}
	message := fmt.Sprintf("cannot reach %s: %s", w.name, e)
	fix := w.fix(e)
	if fix != "" {
		message += "; " + fix
	}
	return api.WrapError(e.ErrorKind(), message, &Unreachable{e.Error(), fix, err})
}

// fix returns the remedy for the daemon's connection, which can differ from that for a user's.
func (w where) fix(e *relay.DialError) string {
	address := strings.TrimPrefix(w.target.String(), "ssh://")
	switch e.Failure {
	case relay.HostKeyUnknown:
		return fmt.Sprintf("run 'virtlvm peer authorize' on %s and add its host key to %s on this host", w.name, filepath.Join(w.sshDir, hostsFile)) +
			encodingHint(filepath.Join(w.sshDir, hostsFile))
	case relay.PermissionDenied:
		return fmt.Sprintf("run 'virtlvm peer authorize' on this host and add the key to the authorized_keys of %s", address) +
			encodingHint(filepath.Join(w.sshDir, keyFile))
	case relay.KeyUnprotected:
		return "run " + api.Advise("chmod 600 %s", filepath.Join(w.sshDir, keyFile)).String()
	case relay.NameUnknown:
		if defaultName.MatchString(w.name) {
			return "set our_host_name in /etc/sanlock/sanlock.conf on that host"
		}
		return "add the name to DNS or /etc/hosts, or set its address in peers.hosts in virtlvm.toml"
	case relay.ConnRefused:
		return "start sshd on that host, or set its port in peers.hosts in virtlvm.toml"
	case relay.RelayRefused:
		if e.Kind == api.KindForbidden {
			root := w.target
			root.User = "root"
			return "connect as root: set " + root.String() + " in peers.hosts in virtlvm.toml"
		}
		return "run 'systemctl start virtlvmd-peer.socket virtlvmd.service' on that host"
	case relay.Noise, relay.NoRelay, relay.TimedOut:
		return "check the login output of " + address + " and the forced command in its authorized_keys"
	}
	return e.Fix(w.target)
}
