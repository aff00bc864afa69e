module example.com/ottla

go 1.21
