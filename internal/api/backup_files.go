package api

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// The routes of `virtlvm backup files` and `virtlvm backup extract`. A session keeps a backup open, because that takes seconds.
const (
	RouteFilesOpen    = "/v1/backup/files/open"    // POST FilesOpenRequest -> FilesSession
	RouteFilesList    = "/v1/backup/files/list"    // POST FilesListRequest -> FileListing
	RouteFilesExtract = "/v1/backup/files/extract" // POST FilesExtractRequest -> a tar archive, or the content of a file
	RouteFilesCheck   = "/v1/backup/files/check"   // POST FilesSessionRequest -> FilesSession
	RouteFilesClose   = "/v1/backup/files/close"   // POST FilesSessionRequest -> FilesSession
)

// GuestPath is a path in a guest, which can contain any byte but NUL. In JSON, a percent sign and each byte that is not valid UTF-8
// are written as %XX.
type GuestPath string

// MarshalText implements encoding.TextMarshaler.
func (p GuestPath) MarshalText() ([]byte, error) {
	var text []byte
	for rest := string(p); rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		isInvalid := r == utf8.RuneError && size == 1
		if isInvalid || r == '%' {
			text = fmt.Appendf(text, "%%%02X", rest[0])
		} else {
			text = append(text, rest[:size]...)
		}
		rest = rest[size:]
	}
	return text, nil
}

// UnmarshalText implements encoding.TextUnmarshaler. It avoids net/url, which would slow the start of the hook.
func (p *GuestPath) UnmarshalText(text []byte) error {
	parts := strings.Split(string(text), "%")
	path := []byte(parts[0])
	for _, part := range parts[1:] {
		value, err := strconv.ParseUint(part[:min(len(part), 2)], 16, 8)
		if err != nil || len(part) < 2 {
			return fmt.Errorf("invalid path %q: write a percent sign as %%25", text)
		}
		path = append(path, byte(value))
		path = append(path, part[2:]...)
	}
	*p = GuestPath(path)
	return nil
}

// Check returns an error unless the path is absolute and possible.
func (p GuestPath) Check() error {
	if !strings.HasPrefix(string(p), "/") || strings.Contains(string(p), "\x00") {
		return Errorf(KindBadRequest, "invalid path %q: specify an absolute path in the guest, such as /etc", p)
	}
	return nil
}

// FilesOpenRequest selects the backup whose files are to be read.
type FilesOpenRequest struct {
	Guest  string `json:"guest"`            // name or UUID
	Backup string `json:"backup,omitempty"` // an ID or a date; the latest by default
	Dir    string `json:"dir,omitempty"`    // by default, the known one that has the backup
	FromRemote
	Disk string `json:"disk,omitempty"` // the target of the only disk to read, such as vdb
	// AllowDamaged opens a backup that is known to be damaged. Reading a damaged block is still an error.
	AllowDamaged bool `json:"allow_damaged,omitempty"`
	// Keys are passphrases for the LUKS devices inside the guest. Each is tried on each device, and none is stored.
	Keys []string `json:"keys,omitempty"`
}

// FilesSession is an open backup.
type FilesSession struct {
	Session     string            `json:"session"`
	Guest       string            `json:"guest"`
	Backup      string            `json:"backup"` // its ID
	Created     time.Time         `json:"created"`
	Filesystems []GuestFilesystem `json:"filesystems"`
	Warnings    []string          `json:"warnings,omitempty"`
}

// GuestFilesystem is a file system in a backup, or an encrypted device that can contain some.
type GuestFilesystem struct {
	// Device is a name such as /dev/sda2 or /dev/VG/LV. The disks are /dev/sda, /dev/sdb and so on, in the order of the backup.
	Device string `json:"device"`
	Type   string `json:"type"`
	Label  string `json:"label,omitempty"`
	Locked bool   `json:"locked,omitempty"` // none of the keys opens it
}

// FilesSessionRequest names a session.
type FilesSessionRequest struct {
	Session string `json:"session"`
}

// FilesListRequest asks for the entries of a directory, or for that of another file.
type FilesListRequest struct {
	Session string `json:"session"`
	// Filesystem is the device whose top directory is "/". By default, paths are those of the guest's operating system.
	Filesystem string    `json:"filesystem,omitempty"`
	Path       GuestPath `json:"path"`
}

// FileListing has the entries of a directory in the order of their names.
type FileListing struct {
	Backup string      `json:"backup"` // its ID
	Path   GuestPath   `json:"path"`   // without symbolic links
	Files  []GuestFile `json:"files"`
}

// GuestFile is an entry of a directory in a backup.
type GuestFile struct {
	Name     string        `json:"name"` // for display; it has U+FFFD for each byte that is not valid UTF-8
	Path     GuestPath     `json:"path"`
	Type     GuestFileType `json:"type"`
	Size     int64         `json:"size"` // bytes
	Mode     string        `json:"mode"` // the permissions in octal, such as 0644
	UID      int64         `json:"uid"`  // the number of its owner
	GID      int64         `json:"gid"`  // the number of its group
	Modified time.Time     `json:"modified,omitzero"`
	Target   GuestPath     `json:"target,omitempty"` // of a symbolic link
}

// GuestFileType is the type of a file. Devices, pipes and sockets are special.
type GuestFileType string

// The types of files.
const (
	FileRegular   GuestFileType = "file"
	FileDirectory GuestFileType = "directory"
	FileLink      GuestFileType = "link"
	FileSpecial   GuestFileType = "special"
)

// FilesExtractRequest asks for a tar archive of files and directories.
type FilesExtractRequest struct {
	Session    string      `json:"session"`
	Filesystem string      `json:"filesystem,omitempty"` // as for a listing
	Paths      []GuestPath `json:"paths"`
	Content    bool        `json:"content,omitempty"` // sends the content of one regular file instead of an archive
}
