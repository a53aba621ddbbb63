package shapes

import (
	"encoding/xml"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Settings are the values of a definition by their paths, such as "devices/disk[vda]/driver/@cache". They share no code
// with the product, whose editing is under test.
type Settings map[string]string

type element struct {
	XMLName  xml.Name
	Attrs    []xml.Attr `xml:",any,attr"`
	Text     string     `xml:",chardata"`
	Children []element  `xml:",any"`
}

// ParseSettings reads a definition.
func ParseSettings(doc string) (Settings, error) {
	var root element
	if err := xml.Unmarshal([]byte(doc), &root); err != nil {
		return nil, fmt.Errorf("cannot parse a definition: %w", err)
	}
	s := Settings{}
	s.add("", root)
	return s, nil
}

func (s Settings) add(prefix string, e element) {
	for _, a := range e.Attrs {
		s[prefix+"@"+a.Name.Local] = a.Value
	}
	seen := map[string]int{}
	for _, child := range e.Children {
		name := child.key()
		if seen[name]++; seen[name] > 1 {
			name += fmt.Sprintf("[%d]", seen[name])
		}
		s[prefix+name] = strings.TrimSpace(child.Text)
		s.add(prefix+name+"/", child)
	}
}

// key identifies disks and controllers independently of their order.
func (e element) key() string {
	switch name := e.XMLName.Local; name {
	case "disk":
		if i := slices.IndexFunc(e.Children, func(c element) bool { return c.XMLName.Local == "target" }); i >= 0 {
			return "disk[" + e.Children[i].attr("dev") + "]"
		}
	case "controller":
		return "controller[" + e.attr("type") + e.attr("index") + "]"
	}
	return e.XMLName.Local
}

func (e element) attr(name string) string {
	for _, a := range e.Attrs {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

// Changes describes each difference to later settings. A regular expression exempts those that match it from their
// beginning, which is "+PATH" for an addition, "-PATH" for a removal and "~PATH" for another value.
func (s Settings) Changes(later Settings, exempt string) (changes []string) {
	all := maps.Clone(s)
	maps.Copy(all, later)
	for _, path := range slices.Sorted(maps.Keys(all)) {
		was, existed := s[path]
		now, exists := later[path]
		switch {
		case !existed:
			changes = append(changes, fmt.Sprintf("+%s %q", path, now))
		case !exists:
			changes = append(changes, fmt.Sprintf("-%s %q", path, was))
		case was != now:
			changes = append(changes, fmt.Sprintf("~%s %q to %q", path, was, now))
		}
	}
	if exempt == "" {
		return changes
	}
	return slices.DeleteFunc(changes, regexp.MustCompile("^("+exempt+")").MatchString)
}
