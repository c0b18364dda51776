// SPDX-License-Identifier: Apache-2.0

// Prints the addresses of a name, the name of an address, or NXDOMAIN, as Go finds them.
package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
)

func main() {
	lookUp := net.LookupHost
	if net.ParseIP(os.Args[1]) != nil {
		lookUp = net.LookupAddr
	}
	found, err := lookUp(os.Args[1])
	var failure *net.DNSError
	switch {
	case errors.As(err, &failure) && failure.IsNotFound:
		fmt.Println("NXDOMAIN")
	case err != nil:
		fmt.Println(err)
	default:
		fmt.Println(strings.Join(found, "\n"))
	}
}
