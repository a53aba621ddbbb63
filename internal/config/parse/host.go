package parse

import (
	"errors"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

// Localhost is the host of a libvirt URI that names none.
const Localhost = "localhost"

// HostRef is a host as a user wrote it.
type HostRef struct {
	api.Target
	ID  int    // sanlock host ID, if the text can be one
	URI string // the text, if it is a libvirt URI
}

var (
	hostIDPattern = regexp.MustCompile(`^(?:\S+ \()?(?:host[_ ]id[ =]?)?(\d{1,4})\)?$`)
	// Tables append "(this)" or the lock mode to a host's name.
	hostRemark = regexp.MustCompile(` ?\((this|ex|sh)(,[^()]*)?\)$`)
	libvirtURI = regexp.MustCompile(`^qemu(\+\w+)?://`)
)

// Host reads a name, an address, USER@HOST, HOST:PORT, an ssh, unix or libvirt URI, or a sanlock host ID.
func Host(text string) (HostRef, error) {
	var ref HostRef
	s := hostRemark.ReplaceAllString(strings.TrimSpace(text), "")
	if m := hostIDPattern.FindStringSubmatch(s); m != nil {
		ref.ID, _ = strconv.Atoi(m[1]) //nolint:errcheck // at most four digits
		ref.Host = s
		return ref, nil
	}
	address, _ := netip.ParseAddr(s) //nolint:errcheck // the zero value is not IPv6
	switch {
	case libvirtURI.MatchString(s):
		u, err := url.Parse(s)
		if err != nil { // err would repeat a password
			return ref, errors.New("invalid libvirt URI; specify one such as qemu+ssh://kvm-b/system")
		}
		ref.URI, s = s, sshAddress(u)
	case address.Is6():
		s = "ssh://[" + s + "]"
	case strings.Contains(s, ":") && !strings.Contains(s, "://"):
		s = "ssh://" + s
	}
	var err error
	ref.Target, err = api.ParseTarget(s)
	return ref, err
}

// sshAddress keeps the user and port of a libvirt URI only if its transport is SSH.
func sshAddress(u *url.URL) string {
	switch {
	case u.Host == "":
		return Localhost
	case strings.Contains(u.Scheme, "ssh"):
		return (&url.URL{Scheme: "ssh", User: u.User, Host: u.Host}).String()
	}
	return api.Target{Host: u.Hostname()}.String()
}

// Member is a known host of the cluster.
type Member struct {
	Name, Address string
	ID            int
}

// Match returns the names of the members that fit best. More than one means that the reference is ambiguous.
func (r HostRef) Match(members []Member) []string {
	host := strings.TrimSuffix(r.Host, ".")
	for _, fits := range []func(Member) bool{
		func(m Member) bool { return m.Name == r.Host },
		func(m Member) bool { return strings.EqualFold(m.Name, host) },
		func(m Member) bool { return r.ID > 0 && m.ID == r.ID },
		func(m Member) bool { return m.Address != "" && strings.EqualFold(m.Address, host) },
		func(m Member) bool { return abbreviates(host, m.Name) || abbreviates(m.Name, host) },
	} {
		var names []string
		for _, m := range members {
			if fits(m) && !slices.Contains(names, m.Name) {
				names = append(names, m.Name)
			}
		}
		if len(names) > 0 {
			return names
		}
	}
	return nil
}

// abbreviates reports whether full is short followed by a domain.
func abbreviates(short, full string) bool {
	_, err := netip.ParseAddr(full)
	return err != nil && strings.HasPrefix(strings.ToLower(full), strings.ToLower(short)+".")
}
