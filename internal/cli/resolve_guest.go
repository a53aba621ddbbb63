package cli

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

// resolveGuest returns the name of a guest that is specified by name, UUID or libvirt ID. A name takes
// precedence, and text that matches nothing is left for the daemon to judge.
func resolveGuest(c *cli.Context, text string) (string, error) {
	uuid, isUUID := parse.UUID(text)
	id, err := strconv.Atoi(strings.TrimSpace(text))
	if !isUUID && (err != nil || id < 1) {
		return text, nil
	}
	conn, host, done, err := connectOrigin(c)
	if err != nil {
		return "", err
	}
	defer done()
	return limited(c, quick, func(ctx context.Context) (string, error) {
		directory, err := directoryFor(ctx, conn, text, uuid)
		if err != nil || slices.ContainsFunc(directory.Guests, func(g api.GuestEntry) bool { return g.Name == text }) {
			return text, err
		}
		host = cmp.Or(host, directory.Host)
		for _, g := range directory.Guests {
			switch {
			case isUUID && g.UUID == uuid:
				return g.Name, checkNamesakes(directory.Guests, g, host)
			case !isUUID && g.ID == id && g.Host == host && !hidesGuests(ctx, conn, directory):
				return g.Name, nil
			}
		}
		return text, nil
	})
}

// directoryFor lists the guests that a word can mean, and their namesakes. For an ID, whose uuid is empty, it lists all.
func directoryFor(ctx context.Context, conn *client.Client, text, uuid string) (api.GuestDirectory, error) {
	if uuid == "" || text != uuid { // another spelling can be a name
		return conn.GuestDirectory(ctx)
	}
	directory, err := conn.DirectoryOf(ctx, api.GuestFilter{Guest: uuid})
	if err != nil || len(directory.Guests) == 0 {
		return directory, err
	}
	namesakes, err := conn.DirectoryOf(ctx, api.GuestFilter{Guest: directory.Guests[0].Name})
	directory.Guests = append(directory.Guests, namesakes.Guests...)
	return directory, err
}

// checkNamesakes refuses a guest whose name could select a different guest on another host.
func checkNamesakes(all []api.GuestEntry, guest api.GuestEntry, host string) error {
	if slices.ContainsFunc(all, func(g api.GuestEntry) bool {
		return g.UUID == guest.UUID && g.Name == guest.Name && g.Host == host && g.ID > 0
	}) {
		return nil // a guest that runs on the selected host is always preferred
	}
	for _, g := range all {
		if g.Name == guest.Name && g.UUID != guest.UUID {
			return usageError("different guests are named %s on %s and %s; specify the name and --host %[2]s", guest.Name, guest.Host, g.Host)
		}
	}
	return nil
}

// hidesGuests reports whether a running host is missing from the directory.
// A number could be the name of one of its guests.
func hidesGuests(ctx context.Context, conn *client.Client, directory api.GuestDirectory) bool {
	if len(directory.Unreachable) == 0 {
		return false
	}
	hosts, err := conn.Hosts(ctx)
	return err != nil || slices.ContainsFunc(hosts, func(h api.Host) bool {
		return h.Daemon != nil && slices.Contains(directory.Unreachable, h.Name)
	})
}
