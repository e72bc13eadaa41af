package peers

// mixedRows measure live traffic beside other work.
var mixedRows []row
