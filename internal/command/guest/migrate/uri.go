package migrate

import (
	"context"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// checkURI accepts an empty URI or a plain remote one. virsh runs as root, and URI parameters can name programs to
// run and files to read (https://libvirt.org/uri.html).
func checkURI(uri string) error {
	if uri == "" {
		return nil
	}
	u, err := url.Parse(uri)
	if err == nil {
		err = api.CheckHostName(u.Hostname())
		if _, ip := netip.ParseAddr(u.Hostname()); ip == nil {
			err = nil
		}
	}
	// libvirt has its own parser, so anything that could be read in two ways is refused.
	if err != nil || !slices.Contains([]string{"qemu", "qemu+ssh", "qemu+tls", "qemu+tcp"}, u.Scheme) || u.Path != "/system" ||
		strings.ContainsAny(uri, `?#%\`) || strings.Count(uri, "@") > 1 || strings.HasPrefix(u.User.Username(), "-") {
		return deps.BadRequest("invalid destination URI %q; use the form qemu+ssh://HOST/system (or qemu+tls, qemu+tcp) without parameters", uri)
	}
	return nil
}

// authorizeURI lets only root send a guest to anything but the libvirt of the destination host. Whoever listens there
// receives its memory and state.
func (k Migration) authorizeURI(ctx context.Context, a api.MigrateArgs) error {
	if err := checkURI(a.URI); err != nil || a.URI == "" || command.ByRoot(ctx) {
		return err
	}
	// A cluster host without a usable address still has its name.
	standard, err := k.URI(ctx, a.To)
	if err != nil && api.KindOf(err) != api.KindBadRequest {
		return err
	}
	if !leadsTo(a.URI, a.To, standard) {
		return deps.RootOnly("migrate to %s, which is not the name or peer address of the cluster host %s, or has another user or port; omit --uri", a.URI, a.To)
	}
	return nil
}

// leadsTo reports whether a valid URI names a host, whose default URI is standard. Another user or port could belong
// to any account there.
func leadsTo(uri, host, standard string) bool {
	u, _ := url.Parse(uri) //nolint:errcheck // the caller has checked it
	known, err := url.Parse(standard)
	if err != nil || !strings.EqualFold(u.Hostname(), host) && !strings.EqualFold(u.Hostname(), known.Hostname()) {
		return false
	}
	users, ports := []string{""}, []string{""}
	switch u.Scheme {
	case "qemu+ssh":
		users, ports = append(users, "root", known.User.String()), append(ports, "22", known.Port())
	case "qemu+tcp":
		ports = append(ports, "16509")
	default:
		ports = append(ports, "16514")
	}
	return slices.Contains(users, u.User.String()) && slices.Contains(ports, u.Port())
}
