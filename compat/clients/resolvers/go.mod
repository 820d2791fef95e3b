module resolvers

go 1.27
