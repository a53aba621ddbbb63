package rclone

import (
	"encoding/csv"
	"path"
	"slices"
	"strconv"
	"strings"
)

// store is a place in which the data of a remote ends up.
type store struct {
	dir       string // a directory of this host that contains it, or ""
	encrypted bool
}

// Encrypted reports whether rclone encrypts all that it stores at a path.
func (c Config) Encrypted(remote string) bool {
	return !slices.ContainsFunc(c.stores(remote, nil), func(s store) bool { return !s.encrypted })
}

// Exposes reports whether rclone would send any data for a path to another machine without encrypting it.
func (c Config) Exposes(remote string) bool {
	return slices.ContainsFunc(c.stores(remote, nil), func(s store) bool { return !s.encrypted && s.dir == "" })
}

// LocalPaths returns the directories of this host that contain a remote, or parts of it.
func (c Config) LocalPaths(remote string) (dirs []string) {
	for _, s := range c.stores(remote, nil) {
		if s.dir != "" {
			dirs = append(dirs, s.dir)
		}
	}
	return dirs
}

// stores follows the remotes that wrap others. above has the names of those that wrap this one. What it does not understand, such
// as a connection string or a loop, counts as another machine.
func (c Config) stores(remote string, above []string) []store {
	remote = strings.TrimPrefix(remote, localPrefix)
	if path.IsAbs(remote) {
		return []store{{dir: path.Clean(remote)}}
	}
	name, dir, isNamed := strings.Cut(remote, ":")
	if !isNamed || slices.Contains(above, name) {
		return []store{{}}
	}
	settings := c[name]
	if settings["type"] == "local" {
		return []store{{dir: path.Join("/", dir)}}
	}

	var all []store
	for _, inner := range wrapped(settings, dir) {
		all = append(all, c.stores(inner, append(slices.Clone(above), name))...)
	}
	if len(all) == 0 {
		all = []store{{}}
	}
	if encryptsData(settings) {
		for i := range all {
			all[i].encrypted = true
		}
	}
	return all
}

// wrapped returns the paths to which a remote passes what is stored in one of its directories.
func wrapped(settings map[string]string, dir string) []string {
	switch settings["type"] {
	case "alias":
		return []string{path.Join(settings["remote"], dir)}
	case "crypt", "chunker", "compress", "hasher", "cache": // these can change the names below their own remote
		return []string{settings["remote"]}
	case "union", "combine":
		return upstreams(settings)
	}
	return nil
}

// upstreams returns the writable parts of a union, which are PATH[:MODE], or those of a combination, which are DIR=PATH.
func upstreams(settings map[string]string) (paths []string) {
	list := csv.NewReader(strings.NewReader(settings["upstreams"]))
	list.Comma = ' '
	parts, err := list.Read()
	if err != nil {
		return nil
	}
	for _, part := range parts {
		switch {
		case settings["type"] == "combine":
			_, inner, _ := strings.Cut(part, "=")
			paths = append(paths, inner)
		case !strings.HasSuffix(part, ":ro"):
			paths = append(paths, strings.TrimSuffix(strings.TrimSuffix(part, ":nc"), ":writeback"))
		}
	}
	return paths
}

func encryptsData(settings map[string]string) bool {
	value := settings["no_data_encryption"]
	isOff, invalid := strconv.ParseBool(value)
	isOn := value == "" || (invalid == nil && !isOff)
	return settings["type"] == "crypt" && isOn
}
