module resolvers

go 1.19
