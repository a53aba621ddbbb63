package peer

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/relay/relaytest"
)

// login is an ssh that runs the forced command of kvm-b's authorized_keys: a relay to the
// daemon there under the name that belongs to the key.
func login(socket, name string) string {
	return "GORACE=atexit_sleep_ms=0 " + socketVariable + "='" + socket + "' PEER_TEST_NAME='" + name + "' exec '" + os.Args[0] + "'"
}

func TestThroughSSH(t *testing.T) {
	dir := t.TempDir()
	ssh := relaytest.FakeSSH(t, "echo 'Welcome to kvm-b'; echo banner >&2; "+login(daemon(t), "kvm-a"))
	cfg := settings(map[string]string{"kvm-b": "ssh://op@10.0.0.2:2222"})
	cfg.SSHDir = dir
	p := peersOf(t, cfg)
	var v api.Version
	for range 5 {
		require.NoError(t, p.Do(t.Context(), "kvm-b", http.MethodGet, api.RouteVersion, nil, &v))
	}
	assert.Equal(t, "kvm-a", v.Peer)
	calls := ssh.Calls()
	require.NotEmpty(t, calls)
	require.Less(t, len(calls), 5, "a connection is kept")
	want := "-T -o StrictHostKeyChecking=yes -o UserKnownHostsFile=" + dir + "/known_hosts ~/.ssh/known_hosts -o UpdateHostKeys=no " +
		"-o ControlMaster=no -o ControlPath=none -o ClearAllForwardings=yes -o ForwardAgent=no -o ForwardX11=no -o PermitLocalCommand=no " +
		"-o BatchMode=yes -o ConnectTimeout=30 -o ServerAliveInterval=5 -o ServerAliveCountMax=3 -o RemoteCommand=none -o LogLevel=INFO " +
		"-l op -p 2222 -- 10.0.0.2 virtlvm relay --peer kvm-a"
	assert.Equal(t, want, strings.Join(calls[0], " "))
}

func TestKeyOfOurOwn(t *testing.T) {
	dir := t.TempDir()
	assert.NotContains(t, strings.Join(sshOptions(dir), " "), "Identit", "root's own keys")
	key := filepath.Join(dir, "id_ed25519")
	require.NoError(t, os.WriteFile(key, nil, 0o600))
	options := sshOptions(dir)
	assert.Equal(t, []string{
		"IdentitiesOnly=yes", "IdentityFile=" + key,
		"IdentityFile=~/.ssh/id_ed25519", "IdentityFile=~/.ssh/id_ecdsa", "IdentityFile=~/.ssh/id_rsa",
	}, options[len(options)-5:], "and root's after it")
}

// The name that counts is the one of the forced command, not the one we ask for.
func TestForcedCommandDecides(t *testing.T) {
	relaytest.FakeSSH(t, login(daemon(t), "kvm-x"))
	refusal(t, post(t, peersOf(t, settings(nil))), api.KindForbidden, "kvm-b identifies this host (kvm-a) as kvm-x")
}

// The forced command of an administrator's own key may lack --peer: a relay to the socket
// for people, where no preamble is read.
func TestForcedCommandWithoutPeer(t *testing.T) {
	v := goodVersion()
	v.Peer = ""
	relaytest.FakeSSH(t, `echo virtlvm-relay 1.0; read -r line; printf 'HTTP/1.1 200 OK\r\nContent-Length: 95\r\n\r\n%-95s' '`+
		`{"version":"1","commit":"c","schema":1,"protocol_major":1,"protocol_minor":0,"host":"kvm-b"}'; cat >/dev/null`)
	refusal(t, post(t, peersOf(t, settings(nil))), api.KindForbidden, `must contain command="virtlvm relay --peer kvm-a"`)
}

func TestEachFailureOfSSHNamesTheFix(t *testing.T) {
	const dir = "/nonexistent/ssh"
	want := map[string]string{
		"host key unknown":            "cannot reach kvm-b: no SSH host key is known for [kvm-b]:2222; run 'virtlvm peer authorize' on kvm-b and add its host key to " + dir + "/known_hosts on this host",
		"host key unknown, not asked": "cannot reach kvm-b: unknown SSH host key; run 'virtlvm peer authorize' on kvm-b and add its host key to " + dir + "/known_hosts on this host",
		"host key changed":            "cannot reach kvm-b: the SSH host key does not match /etc/virtlvm/ssh/known_hosts:1; if the host was reinstalled, replace the old key; otherwise the connection may be intercepted",
		"permission denied":           "cannot reach kvm-b: SSH public key authentication failed; run 'virtlvm peer authorize' on this host and add the key to the authorized_keys of root@kvm-b",
		"key unprotected":             "cannot reach kvm-b: ssh ignores the private key because other users can read it; run 'chmod 600 " + dir + "/id_ed25519'",
		"name unknown":                "cannot reach kvm-b: cannot resolve the host name; add the name to DNS or /etc/hosts, or set its address in peers.hosts in virtlvm.toml",
		"connection refused":          "cannot reach kvm-b: SSH connection refused; start sshd on that host, or set its port in peers.hosts in virtlvm.toml",
		"no route":                    "cannot reach kvm-b: no route to host; check that the host and the network are up",
		"connect timeout":             "cannot reach kvm-b: the connection timed out; check that the host and the network are up",
		"keepalive":                   "cannot reach kvm-b: the connection timed out; check that the host and the network are up",
		"closed":                      "cannot reach kvm-b: the remote host closed the connection: Connection closed by 10.0.0.2 port 22; see the sshd log on that host",
		"not ssh":                     "cannot reach kvm-b: the remote service is not an SSH server; check the host name and port",
		"command missing":             "cannot reach kvm-b: virtlvm is not installed on that host; install it",
		"command old":                 "cannot reach kvm-b: virtlvm on that host is too old and has no relay command; install the same release on both hosts",
		"silent end":                  "cannot reach kvm-b: ssh exited without output (exit code 1); check the login output of root@kvm-b and the forced command in its authorized_keys",
	}
	ssh := relaytest.FakeSSH(t, "exit 1")
	for _, f := range relaytest.Failures() {
		text, ok := want[f.Name]
		if !ok {
			continue
		}
		delete(want, f.Name)
		ssh.Becomes(f.Fails())
		err := post(t, peersOf(t, settings(nil)))
		require.EqualError(t, err, text, f.Name)
		kind := api.KindUnreachable
		if f.Name == "command old" {
			kind = api.KindUnsupported
		}
		assert.Equal(t, kind, api.KindOf(err), f.Name)
	}
	assert.Empty(t, want)

	ssh.Becomes("echo 'virtlvm-relay-error unreachable virtlvmd is not running: cannot find /run/virtlvm/peer.sock'; exit 3")
	require.EqualError(t, post(t, peersOf(t, settings(nil))), "cannot reach kvm-b: virtlvmd is not running: cannot find /run/virtlvm/peer.sock; run 'systemctl start virtlvmd-peer.socket virtlvmd.service' on that host")
	ssh.Becomes("echo 'virtlvm-relay-error forbidden may not open /run/virtlvm/peer.sock'; exit 8")
	err := post(t, peersOf(t, settings(map[string]string{"kvm-b": "ssh://admin@10.0.0.2:2222"})))
	require.EqualError(t, err, "cannot reach kvm-b: may not open /run/virtlvm/peer.sock; connect as root: set ssh://root@10.0.0.2:2222 in peers.hosts in virtlvm.toml")
	ssh.Becomes("echo virtlvm-relay 3.0; sleep 60")
	refusal(t, post(t, peersOf(t, settings(nil))), api.KindUnsupported, "the remote host uses protocol 3.0, but this host uses 1.0; install the same release on both hosts")

	ssh.Becomes("echo 'ssh: Could not resolve hostname x: Name or service not known' >&2; exit 255")
	const random = "f0d4e1a2-0b1c-4d2e-8f3a-5b6c7d8e9f00.kvm-b"
	err = peersOf(t, settings(nil)).Do(t.Context(), random, http.MethodGet, "/x", nil, nil)
	refusal(t, err, api.KindUnreachable, "set our_host_name in /etc/sanlock/sanlock.conf on that host")
}

// Neither a terminal prompt nor a hung host blocks a call.
func TestSSHThatHangs(t *testing.T) {
	for name, script := range map[string]string{
		"hangs":        "exec sleep 600",
		"asks":         "printf \"root@kvm-b's password: \" >/dev/tty; read -r answer </dev/tty; exec sleep 600",
		"asks at last": "echo Welcome; printf 'Are you sure you want to continue connecting (yes/no)? '; read -r answer; exit 1",
		"hangs later":  "echo virtlvm-relay 1.0; exec sleep 600",
	} {
		t.Run(name, func(t *testing.T) {
			relaytest.FakeSSH(t, script)
			cfg := settings(nil)
			cfg.ConnectTimeout = 150 * time.Millisecond
			began := time.Now()
			refusal(t, post(t, peersOf(t, cfg)), api.KindUnreachable, "cannot reach kvm-b: ")
			assert.Less(t, time.Since(began), patience)
		})
	}
}

func TestSSHDiesWhileAsked(t *testing.T) {
	// The host answers the version request, reads the next request and exits without responding.
	relaytest.FakeSSH(t, `echo virtlvm-relay 1.0; read -r line; read -r line; read -r line; read -r line
body='{"version":"1","commit":"c","schema":1,"protocol_major":1,"protocol_minor":0,"host":"kvm-b","peer":"kvm-a",'
body=$body'"features":["safe-defaults"]}'
printf 'HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s' ${#body} "$body"; read -r line; kill -9 $$`)
	refusal(t, post(t, peersOf(t, settings(nil))), api.KindUnknown, "the outcome of the request to kvm-b is unknown: the connection was lost")
}

func TestNoSSHHere(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	refusal(t, post(t, peersOf(t, settings(nil))), api.KindUnreachable, "cannot reach kvm-b: ssh is not installed on this host; install openssh-client")
}
