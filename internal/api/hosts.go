package api

import (
	"fmt"
	"time"
)

// PeerSocketPath is the root-only socket for the relays of other hosts. A connection starts with PeerPreamble, the
// calling host's name and a newline; HTTP follows.
const PeerSocketPath = "/run/virtlvm/peer.sock"

// PeerPreamble begins the first line on a connection to the peer socket.
const PeerPreamble = "PEER "

// RouteMetrics serves metrics in the Prometheus text format to local clients.
const RouteMetrics = "/metrics" // GET -> text

// RoutePeers lists the other hosts that this daemon knows.
const RoutePeers = "/v1/peers" // GET -> Peers

// Peers answers RoutePeers.
type Peers struct {
	Host   string `json:"host"`    // this host's name among its peers
	SSHDir string `json:"ssh_dir"` // directory of the key and the known hosts, see virtlvm.toml(5)
	// ConnectTimeout and CallTimeout are the daemon's, in nanoseconds.
	ConnectTimeout time.Duration `json:"connect_timeout"`
	CallTimeout    time.Duration `json:"call_timeout"`
	Discover       bool          `json:"discover"` // a host that is not listed is reached by its name
	Peers          []Peer        `json:"peers"`
	// Known are the other hosts, including those that are down, as of the last time that the lockspaces could be read.
	Known []string `json:"known,omitempty"`
	// Problem is set if the hosts of the lockspace could not be listed.
	Problem string `json:"problem,omitempty"`
}

// Peer is another host.
type Peer struct {
	Name string `json:"name"`
	URL  string `json:"url"`  // see ParseTarget
	From string `json:"from"` // how it is known: "config" or "sanlock"
}

// maxHostName is the length limit of a DNS label, in bytes. sanlock's limit is 48.
const maxHostName = 63

// CheckHostName accepts sanlock and DNS host names. ssh and shells cannot interpret such a name as an option or as
// several words.
func CheckHostName(name string) error {
	if len(name) > maxHostName || !isName(name) {
		return fmt.Errorf("%q is not a valid host name", name)
	}
	return nil
}

// isName reports whether s consists of letters, digits and "._-", and starts with a letter or digit. It avoids
// package regexp, which would slow down the start of the hook.
func isName(s string) bool {
	for i := range len(s) {
		c := s[i]
		plain := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
		if !plain && (i == 0 || c != '.' && c != '_' && c != '-') {
			return false
		}
	}
	return s != ""
}

// Compatible reports whether this program understands one that speaks the given version
// of the protocol.
func Compatible(major, minor int) bool {
	return major == ProtocolMajor && minor >= ProtocolMinor-1 && minor <= ProtocolMinor+1
}

// RouteFenced declares to this host that a member of a VG without lvmlockd is powered off.
const RouteFenced = "/v1/hosts/fenced" // POST FencedRequest -> Command

// FencedRequest declares that a host is powered off, so that its failure to respond no longer blocks volumes of
// VGs without lvmlockd.
type FencedRequest struct {
	Host     string `json:"host"`
	Withdraw bool   `json:"withdraw,omitempty"`
}
