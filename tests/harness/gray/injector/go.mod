module quorate.test/injector

go 1.27

require golang.org/x/sys v0.51.0
