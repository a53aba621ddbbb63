package appliance

import (
	"cmp"
	"slices"
	"strings"

	"github.com/beevik/etree"
)

// node reads an element of an XML descriptor, whatever its namespace. Absent elements and attributes are empty.
type node struct {
	e    *etree.Element
	read map[part]bool
}

// part is an attribute of an element, by its name, or one of the following.
type part struct {
	of   *etree.Element
	name string
}

const (
	partPresence = "<"
	partText     = "#"
	partAll      = "*" // including the elements below it
)

func (n node) visit(e *etree.Element) node {
	for above := e; above != nil && !n.read[part{above, partPresence}]; above = above.Parent() {
		n.read[part{above, partPresence}] = true
	}
	if e == nil {
		e = etree.NewElement("")
	}
	return node{e, n.read}
}

func (n node) at(path string) node { return n.visit(n.e.FindElement(path)) }

func (n node) all(path string) (found []node) {
	for _, e := range n.e.FindElements(path) {
		found = append(found, n.visit(e))
	}
	return found
}

func (n node) exists() bool { return n.e.Tag != "" }

// peek returns an attribute, and leaves it unread.
func (n node) peek(name string) string { return strings.TrimSpace(n.e.SelectAttrValue(name, "")) }

func (n node) attr(name string) string {
	n.read[part{n.e, name}] = true
	return n.peek(name)
}

func (n node) text() string {
	n.read[part{n.e, partText}] = true
	return strings.TrimSpace(n.e.Text())
}

// skip reads a whole element, which is dropped or does not apply.
func (n node) skip() { n.read[part{n.e, partAll}] = true }

// dropOthers names the children of an element that are not among the known ones.
func (g *Guest) dropOthers(n node, of, known string) {
	for _, child := range n.e.ChildElements() {
		if !slices.Contains(strings.Fields(known), child.FullTag()) {
			g.drop("<%s>%s", printable(child.FullTag()), of)
			n.visit(child).skip()
		}
	}
}

// dropUnread names the unread parts of a document by their paths, but not their values, which can be passwords.
func (g *Guest) dropUnread(root node, rules ...rule) { g.dropBelow(root, "", "", rules) }

// dropBelow is given the path of an element, and that of the outermost element around it that was never visited, if any.
func (g *Guest) dropBelow(n node, path, unvisited string, rules []rule) {
	if n.read[part{n.e, partAll}] || g.unread > maxUnread {
		return
	}
	if unvisited == "" && !n.read[part{n.e, partPresence}] {
		unvisited = path
	}
	unread := func(key, value string) {
		if g.dropByRule(rules, key, value) {
			return
		}
		if key = cmp.Or(unvisited, key); strings.HasSuffix(key, "Section") {
			g.drop("the %s", key[strings.LastIndex(key, "/")+1:])
		} else {
			g.drop("the setting %s", cmp.Or(strings.TrimPrefix(key, "/"), "outside all elements"))
		}
	}
	empty := len(n.e.ChildElements()) == 0
	for _, a := range n.e.Attr {
		if a.Space == "xmlns" || a.Key == "xmlns" {
			continue
		}
		if empty = false; !n.read[part{n.e, a.Key}] {
			unread(path+"/@"+printable(a.Key), strings.TrimSpace(a.Value))
		}
	}
	if text := strings.TrimSpace(n.e.Text()); text != "" && !n.read[part{n.e, partText}] || empty && unvisited != "" {
		unread(path, text)
	}
	const longestPath = 1000
	for _, child := range n.e.ChildElements() {
		if len(path) > longestPath {
			unread(path, "")
			break
		}
		g.dropBelow(node{child, n.read}, path+"/"+printable(child.Tag), unvisited, rules)
	}
}
