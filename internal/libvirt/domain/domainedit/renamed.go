package domainedit

import (
	"path/filepath"
	"strings"
)

// Renamed returns a definition with another name. An NVRAM file that libvirt named after the guest follows, because a new
// guest with the former name would get the same path.
func Renamed(definition []byte, name string) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	e := child(doc.Root(), "name")
	former := e.Text()
	e.SetText(name)
	for _, e := range doc.Root().FindElements("os/nvram") {
		if path := strings.TrimSpace(e.Text()); path != "" {
			e.SetText(RenamedNVRAM(path, former, name))
		}
	}
	for _, e := range doc.Root().FindElements("os/nvram/source[@file]") {
		e.CreateAttr("file", RenamedNVRAM(e.SelectAttrValue("file", ""), former, name))
	}
	return doc.WriteToBytes()
}

// RenamedNVRAM returns the path that an NVRAM file has after its guest was renamed.
func RenamedNVRAM(path, from, to string) string {
	const marker = "_VARS."
	dir, file := filepath.Split(path)
	if format, named := strings.CutPrefix(file, from+marker); named && isFile(path) {
		return dir + to + marker + format
	}
	return path
}
