// Package foreign knows the files of another hypervisor from which an imported guest reads until they have been copied. No lock
// protects them, so the tags of the overlay record how they looked at the import.
package foreign

import (
	"fmt"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

const (
	tagVersion = "1"
	tagFields  = 4
)

// Source is a backing file of an imported disk. It has no inode, because each host can see another one.
type Source struct {
	Path     string
	Size     int64 // bytes
	Modified int64 // Unix time in nanoseconds
}

// SourceOf describes a file as it is.
func SourceOf(f hostfile.File) Source {
	return Source{Path: f.Path, Size: f.Size, Modified: f.Modified}
}

// Tag returns the tag that stores the source on its overlay.
func (s Source) Tag() string {
	return fmt.Sprintf("%s%s:%d:%d:%s", model.TagSource, tagVersion, s.Size, s.Modified, storage.EscapePath(s.Path))
}

// SourcesOf returns the files from which a volume has been imported, whether or not it still needs them.
func SourcesOf(v model.Volume) (sources []Source, _ error) {
	for _, tag := range v.TagsWith(model.TagSource) {
		source, valid := parseTag(tag)
		if !valid {
			return nil, api.Errorf(api.KindUnsupported, "the tag %s of %s is damaged or belongs to a newer release; upgrade this host",
				tag, v.Name())
		}
		sources = append(sources, source)
	}
	return sources, nil
}

func parseTag(tag string) (_ Source, valid bool) {
	fields := strings.Split(strings.TrimPrefix(tag, model.TagSource), ":")
	if len(fields) != tagFields || fields[0] != tagVersion {
		return Source{}, false
	}
	size, sizeErr := strconv.ParseInt(fields[1], 10, 64)
	modified, timeErr := strconv.ParseInt(fields[2], 10, 64)
	path, pathErr := storage.UnescapePath(fields[3])
	return Source{Path: path, Size: size, Modified: modified}, sizeErr == nil && timeErr == nil && pathErr == nil
}
