package wire

const (
	fieldRecordOptions = 13 // ProduceRequest
	fieldIndex         = 1  // RecordOptions
	fieldID            = 2  // RecordOptions
	fieldDuplicates    = 7  // ProduceResponse
)

// AppendID gives the record at an index of a ProduceRequest an ID.
func AppendID(request []byte, index int, id []byte) []byte {
	options := AppendNumber(make([]byte, 0, 64), fieldIndex, uint64(index))
	return AppendBytes(request, fieldRecordOptions, AppendBytes(options, fieldID, id))
}

// CountDuplicates counts the records that a ProduceResponse reports as repeating an ID.
func CountDuplicates(message []byte) (count int, err error) {
	err = EachAt(message, func([]byte) { count++ }, fieldDuplicates)
	return count, err
}
