// Package objects reads libvirt's persistent secrets, network filters and networks from its files, which does not start an idle
// libvirt. Each is NAME.xml in a directory of its kind; an ephemeral secret and a transient network have no file there.
package objects

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/beevik/etree"
)

// libvirt's directories.
const (
	SecretDir  = "/etc/libvirt/secrets" //nolint:gosec // the name of a directory
	FilterDir  = "/etc/libvirt/nwfilter"
	NetworkDir = "/etc/libvirt/qemu/networks"
	// ActiveNetworkDir has a status file for each active network.
	ActiveNetworkDir = "/run/libvirt/network"
)

// Files is the root directory of a host, which is empty on a real one.
type Files string

// Names returns those of the objects in one of libvirt's directories, sorted.
func (f Files) Names(dir string) ([]string, error) {
	entries, err := os.ReadDir(string(f) + dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []string
	for _, entry := range entries {
		if name, isObject := strings.CutSuffix(entry.Name(), ".xml"); isObject {
			names = append(names, name)
		}
	}
	return names, err
}

// Definition returns the XML of an object.
func (f Files) Definition(dir, name string) (string, error) {
	if strings.Contains(name, "/") {
		return "", fmt.Errorf("%q is not the name of an object of libvirt: %w", name, fs.ErrNotExist)
	}
	text, err := os.ReadFile(string(f) + dir + "/" + name + ".xml")
	return string(text), err
}

func (f Files) exists(path string) (bool, error) {
	_, err := os.Lstat(string(f) + path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// parse returns the root element of a document, which must have a tag.
func parse(text, tag string) (*etree.Element, error) {
	doc := etree.NewDocument()
	if err := doc.ReadFromString(text); err != nil {
		return nil, fmt.Errorf("cannot parse the definition of a %s: %w", tag, err)
	}
	if doc.Root() == nil || doc.Root().Tag != tag {
		return nil, fmt.Errorf("the definition has no element <%s>", tag)
	}
	return doc.Root(), nil
}

func childText(e *etree.Element, path string) string {
	if child := e.FindElement(path); child != nil {
		return strings.TrimSpace(child.Text())
	}
	return ""
}

// digest identifies the content of an element, apart from its layout, its comments and the children with some tags.
func digest(root *etree.Element, ignored ...string) string {
	root = root.Copy()
	for _, tag := range ignored {
		for _, child := range root.SelectElements(tag) {
			root.RemoveChild(child)
		}
	}

	sum := sha256.New()
	var write func(*etree.Element)
	write = func(e *etree.Element) {
		e.SortAttrs()
		fmt.Fprintf(sum, "<%q %q", e.FullTag(), strings.TrimSpace(e.Text()))
		for _, attribute := range e.Attr {
			fmt.Fprintf(sum, " %q=%q", attribute.FullKey(), attribute.Value)
		}
		for _, child := range e.ChildElements() {
			write(child)
		}
		fmt.Fprint(sum, ">")
	}
	write(root)
	return fmt.Sprintf("%x", sum.Sum(nil))
}
