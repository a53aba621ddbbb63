package backupdir

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"
)

const (
	idTime         = "20060102T150405Z"
	manifestSuffix = ".manifest.json"
	retiredSuffix  = ".retired.json"
	sumsSuffix     = ".sums"
	damagedSuffix  = ".damaged"
	tempSuffix     = ".tmp"
	lockName       = ".lock"
)

// fileName matches every file that a backup can have, and captures its ID. The targets are those of libvirt's schema.
var fileName = regexp.MustCompile(`^(\d{8}T\d{6}Z-[0-9a-f]{6})\.(?:(?:manifest|retired)\.json|xml|screenshot\.(?:png|ppm)|` +
	`verified|tested|[0-9a-f]{16}\.(?:copied|copying|retained)|` +
	`(?:(?:fd|hd|sd|vd|xvd|ubd|nvme)\w+|nvram)\.(?:qcow2|[0-9a-f]{16}\.sums)|(?:nvram|varstore|pstore|tpm)\.tar\.gz)(?:\.tmp|\.damaged)?$`)

// idOf returns the backup that a file belongs to, or "".
func idOf(name string) string {
	if match := fileName.FindStringSubmatch(name); match != nil {
		return match[1]
	}
	return ""
}

func validID(id string) bool { return id != "" && idOf(id+manifestSuffix) == id }

// ImageName returns the name of a disk's image, which is also the backing file name in the next increment.
func ImageName(id, target string) string { return id + "." + target + ".qcow2" }

// sumsName depends on the content, so that the sums before and after a merge can exist together.
func sumsName(id, target string, c Checksum) string {
	return fmt.Sprintf("%s.%s.%.16s%s", id, target, c.Blocks, sumsSuffix)
}

// ManifestName returns the name of a backup's manifest.
func ManifestName(id string) string { return id + manifestSuffix }

// SumsName returns the name of the sums of a disk's image.
func SumsName(id string, d Disk) string { return sumsName(id, d.Target, d.Checksum) }

// SumsSize returns the size of the sums of a disk's image, in bytes.
func SumsSize(d Disk) int64 { return int64(blocksIn(d.Size)) * sumSize }

// TimeOf returns the time in a valid ID, or zero if its digits are no date.
func TimeOf(id string) time.Time {
	at, err := time.Parse(idTime, id[:len(idTime)])
	if err != nil {
		return time.Time{}
	}
	return at
}

// DefinitionName returns the name of a backup's guest definition.
func DefinitionName(id string) string { return id + ".xml" }

func stateName(id, location string) string { return id + "." + location + ".tar.gz" }

// GuestDir returns the name of a guest's subdirectory. It is the guest's name, unless that is unsafe as a file name.
func GuestDir(guest string) string {
	const longest = 255
	unsafe := func(r rune) bool { return r == '/' || r == unicode.ReplacementChar || unicode.IsControl(r) }
	if guest == "" || guest[0] == '.' || len(guest) > longest || strings.ContainsFunc(guest, unsafe) {
		return fmt.Sprintf("guest-%.16x", sha256.Sum256([]byte(guest)))
	}
	return guest
}

// MarkName returns the name of the file that records the damage of another.
func MarkName(name string) string { return name + damagedSuffix }
