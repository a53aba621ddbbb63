package relay

import (
	"strings"

	"virtlvm/internal/api"
)

// Fix returns a remedy to append to the error for target t, or "" if there is none.
func (e *DialError) Fix(t api.Target) string {
	host := t.String() // in ssh syntax
	if t.Port == 0 {
		host = strings.TrimPrefix(host, "ssh://")
	}
	switch e.Failure {
	case NotInstalled:
		return "install openssh-client"
	case HostKeyUnknown:
		return "run " + api.Advise("ssh %s", host).String() + " once and verify the fingerprint"
	case HostKeyChanged:
		return "if the host was reinstalled, replace the old key; otherwise the connection may be intercepted"
	case PermissionDenied:
		return "add your public key to authorized_keys on that host (a key with a passphrase needs ssh-agent)"
	case KeyUnprotected:
		return "run 'chmod 600' on the key file"
	case NameUnknown:
		return "check the name, or add it to DNS or /etc/hosts"
	case ConnRefused:
		t.Port = 0
		return "start sshd on that host, or specify its port: " + t.String() + ":PORT"
	case NoRoute, Silent:
		return "check that the host and the network are up"
	case Lost:
		return "see the sshd log on that host"
	case NotSSH:
		return "check the host name and port"
	case CommandMissing:
		return "install it"
	case CommandOld, WrongVersion:
		return "install the same release on both hosts"
	case RelayRefused:
		if e.Kind == api.KindForbidden {
			return "log in as root or as a member of the virtlvm group"
		}
		return "run 'systemctl start virtlvmd.socket virtlvmd.service' on that host"
	case Noise, NoRelay, TimedOut:
		return "check the output of " + api.Advise("ssh %s virtlvm relay", host).String()
	}
	return ""
}
