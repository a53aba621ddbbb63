package rclone

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// ConfigName is the name of the configuration in virtlvm's state directory.
var ConfigName = model.FileRclone.Name

// MaxConfig is the size limit of a configuration, in bytes.
const MaxConfig = 48 << 10

// maxRemotes bounds the work of following the remotes that wrap each other.
const maxRemotes = 500

var (
	sectionLine = regexp.MustCompile(`^\[([\w.][\w.+@ -]*)\]$`)
	backendName = regexp.MustCompile(`^[\w ]+$`)
	remotePath  = regexp.MustCompile(`^([\w.][\w.+@ -]*):`)
)

func refuse(format string, args ...any) error { return api.Errorf(api.KindBadRequest, format, args...) }

// Config has the settings of each remote, by name.
type Config map[string]map[string]string

// ParseConfig reads an rclone.conf. Its errors quote no line, because that could be a secret.
func ParseConfig(text string) (Config, error) {
	if strings.Contains(text, "RCLONE_ENCRYPT_V") {
		return nil, refuse("the rclone configuration is encrypted, and the hosts could not open it; pass the output of 'rclone config show'")
	}
	if len(text) > MaxConfig || !utf8.ValidString(text) {
		return nil, refuse("the rclone configuration is not a UTF-8 text of at most %s", api.FormatSize(MaxConfig))
	}
	config := Config{}
	var section map[string]string
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		line = strings.TrimSpace(line)
		key, value, isSetting := strings.Cut(line, "=")
		switch name := sectionLine.FindStringSubmatch(line); {
		case line == "" || line[0] == '#' || line[0] == ';':
		case name != nil && config[name[1]] != nil:
			return nil, refuse("the rclone configuration has two remotes named %s; rename or remove one", name[1])
		case name != nil && len(config) == maxRemotes:
			return nil, refuse("the rclone configuration exceeds the limit of %d remotes; remove the unused ones", maxRemotes)
		case name != nil:
			section = map[string]string{}
			config[name[1]] = section
		case isSetting && section != nil:
			section[strings.TrimSpace(key)] = strings.TrimSpace(value)
		default:
			return nil, refuse("line %d of the rclone configuration is neither [NAME] nor a KEY = VALUE below one; pass the output "+
				"of 'rclone config show'", i+1)
		}
	}
	for _, r := range config.Remotes() {
		if !backendName.MatchString(r.Type) {
			return nil, refuse("remote %s in the rclone configuration has no valid type; rclone takes no quotes or comments in a value", r.Name)
		}
	}
	return config, nil
}

// ReadConfig parses a file, which need not exist.
func ReadConfig(path string) (Config, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return ParseConfig(string(text))
}

// Remotes lists the remotes by name.
func (c Config) Remotes() []api.BackupRemote {
	all := []api.BackupRemote{}
	for _, name := range slices.Sorted(maps.Keys(c)) {
		all = append(all, api.BackupRemote{Name: name, Type: c[name]["type"], Encrypted: c.Encrypted(name + ":")})
	}
	return all
}

// IsRemote reports whether a path has the form NAME:PATH.
func IsRemote(path string) bool {
	return remotePath.MatchString(path) || strings.HasPrefix(path, localPrefix)
}

const localPrefix = ":local:"

// Clean returns the usual spelling of a path. It refuses an unknown remote, and a connection string, which can contain secrets.
func (c Config) Clean(remote string) (string, error) {
	remote = strings.TrimPrefix(remote, localPrefix)
	name, dir, _ := strings.Cut(remote, ":")
	switch {
	case strings.ContainsFunc(remote, unicode.IsControl):
		return "", refuse("invalid remote %q: it contains a control character", remote)
	case path.IsAbs(remote):
		return path.Clean(remote), nil
	case c[remote] != nil: // a name without its colon
		return remote + ":", nil
	case !remotePath.MatchString(remote):
		return "", refuse("invalid remote; specify NAME:PATH with a name from %s, or an absolute path",
			api.Advise("virtlvm backup remote list"))
	case c[name] == nil:
		return "", api.Errorf(api.KindNotFound, "the rclone configuration has no remote %s; "+
			"pass a file with this and all other remotes to %s", name, api.Advise("virtlvm backup remote set --config FILE"))
	case path.Clean(dir) == ".":
		return name + ":", nil
	}
	return name + ":" + path.Clean(dir), nil
}
