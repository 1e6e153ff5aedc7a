// Linux uses the files of a server through hugelgupf/p9, which speaks only
// 9P2000.L. It prints the result of each step on a line.
//
// Usage:
//
//	linux /path/of/socket
package main

import (
	"fmt"
	"log"
	"net"
	"os"

	"github.com/hugelgupf/p9/p9"
)

func main() {
	conn := must(net.Dial("unix", os.Args[1]))
	root := must(must(p9.NewClient(conn)).Attach(""))

	event := open(root, p9.ReadWrite, "event")
	must(event.WriteAt([]byte("color"), 0))
	// A read of no bytes returns once the subscription has begun.
	must(event.ReadAt(nil, 0))
	pub := open(root, p9.WriteOnly, "pub")
	must(pub.WriteAt([]byte("color red\nnumber one\ncolor green\n"), 0))
	fmt.Print("event: ", read(event))
	fmt.Print("event: ", read(event))
	fmt.Println("topic:", read(open(root, p9.ReadOnly, "topics", "color")))

	_, err := event.WriteAt([]byte("a.>.b"), 0)
	fmt.Println("bad filter:", err)
	fmt.Print("error: ", read(open(root, p9.ReadOnly, "error")))

	_, _, _, attr, err := root.WalkGetAttr([]string{"topics", "number"})
	fmt.Printf("getattr: %o %d %v\n", attr.Mode, attr.Size, err)
	fmt.Println("statfs:", must(root.StatFS()).NameLength)
	fmt.Println("truncate:", pub.SetAttr(p9.SetAttrMask{Size: true}, p9.SetAttr{}))
	fmt.Println("fsync:", pub.FSync())

	fmt.Print("readdir:")
	directory := open(root, p9.ReadOnly)
	for entries := must(directory.Readdir(0, 64)); len(entries) > 0; {
		for _, entry := range entries {
			fmt.Print(" ", entry.Name)
		}
		entries = must(directory.Readdir(entries[len(entries)-1].Offset, 64))
	}
	fmt.Println()

	_, _, _, err = root.Create("new", p9.WriteOnly, 0o644, p9.NoUID, p9.NoGID)
	fmt.Println("create:", err)
	_, err = root.Mkdir("new", 0o755, p9.NoUID, p9.NoGID)
	fmt.Println("mkdir:", err)
	_, err = root.Mknod("new", p9.ModeNamedPipe, 0, 0, p9.NoUID, p9.NoGID)
	fmt.Println("mknod:", err)
	_, err = root.Symlink("pub", "new", p9.NoUID, p9.NoGID)
	fmt.Println("symlink:", err)
	fmt.Println("link:", root.Link(pub, "new"))
	fmt.Println("rename:", pub.Rename(root, "new"))
	fmt.Println("renameat:", root.RenameAt("pub", root, "new"))
	fmt.Println("unlinkat:", root.UnlinkAt("pub", 0))
	_, err = pub.Readlink()
	fmt.Println("readlink:", err)
	_, err = pub.ListXattrs()
	fmt.Println("xattrwalk:", err)
}

func open(root p9.File, flags p9.OpenFlags, path ...string) p9.File {
	_, file, err := root.Walk(path)
	if err == nil {
		_, _, err = file.Open(flags)
	}
	return must(file, err)
}

func read(file p9.File) string {
	buf := make([]byte, 8192)
	return string(buf[:must(file.ReadAt(buf, 0))])
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
