package seed

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"go.yaml.in/yaml/v3"
)

// ErrDamaged is the error for a seed whose files cannot be read.
var ErrDamaged = errors.New("the cloud-init seed is damaged")

// SameData reports whether two seeds differ at most in their identities and revisions.
func (c Content) SameData(other Content) bool {
	return slices.Equal(c.plainKeys(), other.plainKeys()) && c.NetworkConfig == other.NetworkConfig &&
		cmp.Or(c.UserData, noUserData) == cmp.Or(other.UserData, noUserData)
}

// Parse is the reverse of Content.Image, and takes Size bytes.
func Parse(image []byte) (Content, error) {
	const labelOffset = 43
	if len(image) != Size || !bytes.HasPrefix(image[labelOffset:], []byte("CIDATA")) {
		return Content{}, errors.New("it no longer contains a cloud-init seed")
	}
	files, err := readFiles(image)
	if err != nil {
		return Content{}, err
	}
	var meta struct {
		Instance  string    `yaml:"instance-id"`
		Host      string    `yaml:"local-hostname"`
		Keys      []string  `yaml:"public-keys"`
		Revisions Revisions `yaml:"virtlvm-revisions-1"`
	}
	if !bytes.HasPrefix(files["META"], []byte(magic)) || yaml.Unmarshal(files["META"], &meta) != nil || !meta.Revisions.areValid() {
		return Content{}, ErrDamaged
	}
	return Content{
		Identity: Identity{UUID: meta.Instance, Name: meta.Host},
		SSHKeys:  meta.Keys, UserData: string(files["USER"]), NetworkConfig: string(files["NETW"]), Revisions: meta.Revisions,
	}, nil
}

// fat is a FAT12 file system. A guest can write to its seed, so this reader bounds every offset and loop.
type fat struct {
	table, root, data []byte
	clusterSize       int
}

const entrySize = 32

func word(b []byte, offset int) int { return int(binary.LittleEndian.Uint16(b[offset:])) }

// openFAT reads the BIOS parameter block.
func openFAT(image []byte) (fat, error) {
	table := word(image, 14) * sector
	root := table + int(image[16])*word(image, 22)*sector
	data := root + (word(image, 17)*entrySize+sector-1)/sector*sector
	clusterSize := int(image[13]) * sector
	if word(image, 11) != sector || clusterSize == 0 || data > len(image) {
		return fat{}, ErrDamaged
	}
	return fat{table: image[table:root], root: image[root:data], data: image[data:], clusterSize: clusterSize}, nil
}

// readFiles returns the files of a seed by the first four letters of their short names.
func readFiles(image []byte) (map[string][]byte, error) {
	const notAFile = 0x18 // the attributes of a label, a part of a long name or a directory
	fs, err := openFAT(image)
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	for entry := range slices.Chunk(fs.root, entrySize) {
		name := string(entry[:4])
		if entry[11]&notAFile != 0 || !slices.Contains([]string{"META", "USER", "NETW"}, name) {
			continue
		}
		if _, twice := files[name]; twice {
			return nil, ErrDamaged
		}
		if files[name], err = fs.read(word(entry, 26), int(binary.LittleEndian.Uint32(entry[28:]))); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// read follows the chain of clusters of a file.
func (fs fat) read(cluster, size int) (content []byte, _ error) {
	const firstCluster = 2
	if size > len(fs.data) {
		return nil, ErrDamaged
	}
	for len(content) < size {
		start := (cluster - firstCluster) * fs.clusterSize
		link := cluster * 3 / 2
		if start < 0 || start+fs.clusterSize > len(fs.data) || link+2 > len(fs.table) {
			return nil, ErrDamaged
		}
		content = append(content, fs.data[start:start+fs.clusterSize]...)
		cluster = (word(fs.table, link) >> (cluster % 2 * 4)) & 0xfff
	}
	return content[:size], nil
}
