package sweep

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const headerSize = 4096

// Kinds of facts.
const (
	kindHeader     = "header"     // of a qcow2 image
	kindTags       = "tags"       // of a volume, with its size and existence
	kindFile       = "file"       // the existence of an image file
	kindRecord     = "record"     // the generation of the guest's record
	kindStatus     = "status"     // the state, disks and block jobs in libvirt's status file
	kindDefinition = "definition" // the disks in libvirt's stored definition
)

// facts is a set of statements about a guest's storage. Each begins with its kind.
type facts map[string]bool

func (f facts) add(kind string, words ...any) {
	f[kind+" "+strings.TrimSpace(fmt.Sprintln(words...))] = true
}

// changesTo describes the differences by their kind.
func (f facts) changesTo(now facts) map[string]string {
	changes := map[string]string{}
	list := func(sign string, these, others facts) {
		for _, fact := range slices.Sorted(maps.Keys(these)) {
			if kind, rest, _ := strings.Cut(fact, " "); !others[fact] {
				changes[kind] += fmt.Sprintf(" %s[%s]", sign, rest)
			}
		}
	}
	list("-", f, now)
	list("+", now, f)
	return changes
}

// diskElements omits the rest of a status file, which libvirt also rewrites for each query.
var diskElements = regexp.MustCompile(
	`<domstatus state='\w+'|<source (dev|file)='[^']*'|<backingStore/|<mirror [^>]*|<blockjob \S+ \S+ \S+`)

// addDocument adds a status file or a definition.
func (f facts) addDocument(kind, xml string) {
	for _, element := range diskElements.FindAllString(xml, -1) {
		f.add(kind, element[1:])
	}
}

// addHeader adds the header of an image or a record, unless that has just been removed.
func (f facts) addHeader(name, path string) error {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close()
	data := make([]byte, 2*headerSize)
	if _, err := file.ReadAt(data, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch {
	case bytes.HasPrefix(data, []byte("QFI\xfb")):
		const size = 24 // QEMU sets it last when it formats an image
		if binary.BigEndian.Uint64(data[size:]) == 0 {
			f.add(kindHeader, name, "being formatted")
			break
		}
		f.add(kindHeader, name, fmt.Sprintf("%08x", crc32.ChecksumIEEE(data[:headerSize])))
	case bytes.HasPrefix(data, []byte("VIRTLVMR")):
		const generation = 56 // see docs/development/formats.md
		f.add(kindRecord, max(binary.BigEndian.Uint64(data[generation:]), binary.BigEndian.Uint64(data[headerSize+generation:])))
	}
	return nil
}

// storedFacts reads the shared storage of a trial.
func (t *trial) storedFacts() (facts, error) {
	volumes, err := t.san.TaggedVolumes(t.vg(), t.secondVG())
	if err != nil {
		return nil, err
	}
	files, err := filepath.Glob(t.cluster.SharedPath(t.dir() + "/images/*"))
	f := facts{}
	for _, v := range volumes {
		name := v.VG + "/" + v.Name
		f.add(kindTags, name, v.Size)
		for _, tag := range v.Tags {
			f.add(kindTags, name, tag)
		}
		err = errors.Join(err, f.addHeader(name, v.Data))
	}
	for _, path := range files {
		f.add(kindFile, filepath.Base(path))
		err = errors.Join(err, f.addHeader(filepath.Base(path), path))
	}
	return f, err
}
